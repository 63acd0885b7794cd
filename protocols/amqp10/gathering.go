package amqp10

import (
	"errors"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
)

// gathering is the messages that are committed together.
type gathering struct {
	messages publish.Gathering
	count    int // messages, also those without a queue
	kept     int // bytes of its buffers after its last commit
	receipts []receipt
	// numbered has the index of each message's receipt by the message's number, up to the last message
	// that a full queue may refuse.
	numbered   []int32
	unroutable int64
	began      timing.Instant // when its first message came

	// In a cluster, another node may have answered a bind that this node has not applied yet. So the
	// messages are committed under the condition that no binding has changed, and are routed again if
	// one has (docs/decisions/0019-routing-is-checked-at-commit.md).
	spool   spool
	version *exchange.Version // of the first provisional route; nil if there is none
}

// receipt is the outcome that a client waits for.
type receipt struct {
	l       *link
	id      uint32
	outcome wire.StateKind
	isTopic bool        // the message is accepted also without a queue
	reason  *wire.Error // of a rejection
}

// receiptBytes is the size of a receipt.
const receiptBytes = 24

// noReceipt is the index of the receipt of a message that was sent settled.
const noReceipt = -1

func newGathering(o *Options) *gathering {
	return &gathering{messages: publish.Gathering{Log: o.Store, Gate: o.Router.Gate()}}
}

func (g *gathering) bytes() int { return max(g.messages.Bytes(), len(g.spool.bytes)) }

// held returns the memory of the messages, with the copies that committing them makes.
func (g *gathering) held() int { return 2 * (g.messages.Bytes() + len(g.spool.bytes)) }

func (g *gathering) capacity() int {
	return g.messages.Cap() + cap(g.spool.bytes) + cap(g.receipts)*receiptBytes
}

// isFull reports whether the gathering must be committed before it takes one more message.
func (g *gathering) isFull(to *exchange.Route, bytesMax int) bool {
	size := g.bytes() + len(to.Message.Body) + len(to.Message.Properties)
	return g.count > 0 && (g.count >= publishCountMax || size > bytesMax || !g.messages.Fits(to.Queues, &to.Message))
}

// add adds a message with its route. After an error the gathering is as it was.
func (g *gathering) add(from *link, m *message.Published, to *exchange.Route, r receipt, o *Options) error {
	at := int32(noReceipt)
	if r.l != nil {
		at, g.receipts = int32(len(g.receipts)), append(g.receipts, r)
	}
	if err := g.place(to, at, o.Now().UnixMilli()); err != nil {
		if r.l != nil {
			g.receipts = g.receipts[:at]
		}
		return err
	}
	if r.l != nil {
		r.l.s.unconfirmed.Add(1)
	}
	if o.Store.IsFollowing() {
		g.spool.add(m, sender{from, at})
		if g.version == nil {
			g.version = to.Version
		}
	}
	g.count++
	return nil
}

// place gives a message to its queues, and sets the outcome that a successful commit will have.
func (g *gathering) place(to *exchange.Route, at int32, nowMillis int64) error {
	if len(to.Queues) == 0 {
		g.unroutable++
		if at != noReceipt {
			g.decide(at, unroutableOutcome(g.receipts[at].isTopic), nil)
		}
		return nil
	}
	number := g.messages.Len()
	g.messages.Diverts, g.messages.Keeps = at == noReceipt, at == noReceipt // a settled message gets no outcome
	if err := g.messages.Add(to.Queues, &to.Message, nowMillis); err != nil {
		return err
	}
	g.decide(at, wire.Accepted, nil)
	if at != noReceipt && g.messages.MayRefuse() {
		for len(g.numbered) < number {
			g.numbered = append(g.numbered, noReceipt)
		}
		g.numbered = append(g.numbered, at)
	}
	return nil
}

func unroutableOutcome(isTopic bool) wire.StateKind {
	if isTopic {
		return wire.Accepted
	}
	return wire.Released
}

func (g *gathering) decide(at int32, outcome wire.StateKind, reason *wire.Error) {
	if at != noReceipt {
		g.receipts[at].outcome, g.receipts[at].reason = outcome, reason
	}
}

// noteRefused rejects the messages that full queues or schemas have refused in the last commit.
func (g *gathering) noteRefused() {
	var last error
	var reason *wire.Error
	for number, why := range g.messages.Refusals() {
		if number >= len(g.numbered) {
			break
		}
		if why != last { // outcomes with the same reason share a frame
			last, reason = why, explain(why)
		}
		g.decide(g.numbered[number], wire.Rejected, reason)
	}
}

func (g *gathering) dropMessages() {
	g.messages.Reset()
	g.numbered = g.numbered[:0]
}

func (g *gathering) reset() {
	g.dropMessages()
	g.spool.reset()
	clear(g.receipts)
	g.receipts, g.count, g.version, g.unroutable = g.receipts[:0], 0, nil, 0
}

// store puts a gathering into the log, routed by all bindings that were answered before it arrived.
func (p *publisher) store(g *gathering, wait logstore.Durability) error {
	txn := logstore.Txn{Wait: wait}
	if g.version != nil {
		txn.If = []logstore.Condition{g.version.Unchanged()}
		if p.c.srv.o.Router.IsOutdated(g.version) {
			g.dropMessages() // the conflict is certain, so only the condition needs to travel
		}
	}
	err := p.commit(g, txn)
	if errors.Is(err, logstore.ErrConflict) {
		return p.reroute(g, logstore.Txn{Wait: wait})
	}
	return err
}

// reroute routes and stores the messages of a gathering after a conflict. It needs no condition:
// the conflict was ordered after every change that was answered before the messages arrived.
func (p *publisher) reroute(g *gathering, txn logstore.Txn) error {
	c, o := p.c, &p.c.srv.o
	o.Router.Refresh()
	g.dropMessages()
	g.unroutable = 0
	var to exchange.Route
	for m, from := range g.spool.all {
		err := o.Router.Route(c.vhost, m, &to)
		if err == nil && !g.messages.Fits(to.Queues, &to.Message) {
			if err := p.commit(g, txn); err != nil {
				return err
			}
			g.dropMessages()
		}
		number := g.messages.Len()
		if err == nil {
			err = g.place(&to, from.receipt, o.Now().UnixMilli())
		}
		if err == nil {
			if misfit := g.messages.Misfit(number); misfit != nil {
				from.detachIfSettled(misfit)
			}
			continue
		}
		reason := explain(err)
		if isBrokers(reason) {
			return err // a rejection is final, and the client should send the message again
		}
		g.unroutable++
		g.decide(from.receipt, wire.Rejected, reason)
		from.detachIfSettled(err)
	}
	return p.commit(g, txn)
}

// detachIfSettled ends the link of a refused message that gets no outcome, because nothing else can
// tell the publisher.
func (s sender) detachIfSettled(err error) {
	if s.receipt == noReceipt {
		s.l.s.c.Post(func() error { return s.l.fail(err) })
	}
}

// tell sends the outcomes of a commit, with one frame for each run of deliveries that have the same.
func (c *connection) tell(receipts []receipt, waited time.Duration) {
	for len(receipts) > 0 {
		next, n := receipts[0], 0
		for ; n < len(receipts) && receipts[n] == next; n++ {
			next.id++
		}
		first := &receipts[0]
		c.countOutcomes(first.outcome, n, waited)
		first.l.s.unconfirmed.Add(-int64(n))
		first.l.sendOutcome(first.id, next.id-1, wire.State{Kind: first.outcome, Error: first.reason})
		receipts = receipts[n:]
	}
}

func (c *connection) countOutcomes(outcome wire.StateKind, n int, waited time.Duration) {
	switch counts := &c.srv.counts; outcome {
	case wire.Accepted:
		counts.confirmed.Add(int64(n))
		counts.confirmTimes.Add(waited, n)
	case wire.Released: // AMQP 0-9-1 confirms an unroutable message too
		counts.returned.Add(int64(n))
		counts.confirmTimes.Add(waited, n)
	default:
		counts.refused.Add(int64(n))
	}
}

// sendOutcome settles a range of the client's deliveries. Any goroutine may call it.
func (l *link) sendOutcome(first, last uint32, outcome wire.State) {
	s := l.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.silent || l.silent {
		return
	}
	d := wire.Disposition{Role: wire.Receiver, First: first, Last: last, Settled: true, State: outcome}
	b, mark := wire.BeginFrame(s.c.out.Begin(), wire.FrameAMQP, s.channel)
	s.c.out.End(wire.EndFrame(d.AppendTo(b), mark, 0))
}
