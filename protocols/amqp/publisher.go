package amqp

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// publisher commits what a connection published. The reader fills one gathering while the publisher's goroutine commits the other in one transaction, and then confirms it: the more
// comes in while the disk works, the larger the next transaction. A gathering in which nobody waits for a confirm is committed without waiting for the disk.
type publisher struct {
	c *connection
	// provisional says that a message may still be routed again. Only the reader uses it.
	provisional bool

	mu       sync.Mutex
	work     sync.Cond // the goroutine waits here
	idle     sync.Cond // the reader waits here: for room, or for all to be committed
	filling  *gathering
	spare    *gathering // nil while it is being committed
	running  bool
	stopping bool
	relaxed  bool  // something was committed without waiting for the disk, since the last flush
	used     bool  // since the last rest
	stuck    error // why what is being committed waits for a majority of the cluster
	err      error
	done     chan struct{}
	refill   refill
	hurried  int // goroutines in awaitIdle

	storing    *budget.Account // of the messages in both gatherings
	keeping    *budget.Account // of their buffers
	committing int             // the part of storing that is being committed
}

// gathering is what is committed together.
type gathering struct {
	messages publish.Gathering
	runs     []*channel // that have confirms due, in the order of their first
	number   uint64     // of this filling
	count    int        // messages, those without a queue too
	kept     int        // bytes of its buffers after its last commit
	overflow overflow
	began    timing.Instant // when its first message came

	// Only a node of a cluster uses these, see reroute.go.
	spool      spool
	version    *exchange.Version // of the first provisional route; nil if there is none
	unroutable int64             // messages whose provisional route has no queue
}

// isFull reports whether the gathering must be committed before it takes one more message.
func (g *gathering) isFull(to *exchange.Route, bytesMax int) bool {
	size := max(g.messages.Bytes(), len(g.spool.bytes)) + len(to.Message.Body) + len(to.Message.Properties)
	return g.count > 0 && (g.count >= publishCountMax || size > bytesMax || !g.messages.Fits(to.Queues, &to.Message))
}

// keep notes what routing a message again takes.
func (g *gathering) keep(m *publication, to *exchange.Route) {
	g.spool.add(m)
	if g.version == nil {
		g.version = to.Version
	}
	if len(to.Queues) == 0 {
		g.unroutable++
	}
}

func (g *gathering) reset() {
	clear(g.runs)
	g.runs, g.count, g.version, g.unroutable = g.runs[:0], 0, nil, 0
	g.messages.Reset()
	g.spool.reset()
	g.overflow.reset()
}

// run is the confirms of one channel in one gathering: sequence numbers up to last.
type run struct {
	number      uint64 // of the gathering's filling
	first, last uint64
}

// due is a run that is to be confirmed.
type due struct {
	ch          *channel
	first, last uint64
	refused     bool // by a full queue
}

func (p *publisher) init(c *connection) {
	p.c = c
	p.work.L, p.idle.L = &p.mu, &p.mu
	p.done = make(chan struct{})
}

// add gives a message to its queues, and counts it for the confirms of its channel. It waits while
// too much has gathered.
func (p *publisher) add(m *publication, to *exchange.Route) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.filling == nil {
		p.filling = p.newGathering(1)
	}
	for p.err == nil && p.filling.isFull(to, p.storing.Window(p.c.s.limits.PublishBytes)) {
		p.awaitIdle()
	}
	if p.err != nil {
		return p.err
	}
	g, ch := p.filling, m.ch
	number := g.messages.Len()
	if ch.confirming {
		m.sequence = ch.sequence + 1
	}
	if len(to.Queues) > 0 {
		if err := g.add(m, to, p.c.s.o.Now().UnixMilli()); err != nil {
			return err
		}
	}
	dropped := len(to.Queues) == 0 && to.Version == nil
	if !dropped && p.c.s.o.Store.IsFollowing() {
		g.keep(m, to)
		p.provisional = p.provisional || to.Version != nil
	}
	if ch.confirming {
		ch.sequence++
		if ch.run.number != g.number {
			ch.run = run{number: g.number, first: ch.sequence}
			g.runs = append(g.runs, ch)
		}
		ch.run.last = ch.sequence
	} else if dropped {
		return nil
	}
	p.storing.Set(p.committing + g.held())
	g.count++
	if g.count == 1 {
		g.began = p.c.arrived
		if !p.running {
			p.running = true
			p.spare = p.newGathering(0)
			go p.run()
		}
		p.work.Signal()
	}
	p.noteAdded()
	if misfit := g.messages.Misfit(number); misfit != nil && !ch.confirming {
		return misfit // only the end of the channel can tell the publisher
	}
	return nil
}

func (p *publisher) newGathering(number uint64) *gathering {
	return &gathering{messages: publish.Gathering{Log: p.c.s.o.Store, Gate: p.c.s.o.Router.Gate()}, number: number}
}

// rest lets go of memory that was not used since the last call.
func (p *publisher) rest() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.used && p.spare != nil && p.filling.count == 0 {
		p.filling, p.spare = p.newGathering(p.filling.number), p.newGathering(0)
		p.keeping.Set(0)
	}
	p.used = false
}

// run is the goroutine.
func (p *publisher) run() {
	defer close(p.done)
	var dues []due
	number := uint64(1)
	p.mu.Lock()
	for {
		if p.filling.count == 0 || p.err != nil {
			p.idle.Broadcast()
			if p.stopping || p.err != nil {
				break
			}
			p.work.Wait()
			continue
		}
		g := p.filling
		number++
		p.filling, p.spare = p.spare, nil
		p.filling.number = number
		p.used, p.committing = true, g.held()
		dues = dues[:0]
		for _, ch := range g.runs {
			dues = append(dues, due{ch: ch, first: ch.run.first, last: ch.run.last})
		}
		p.idle.Broadcast() // there is room
		p.mu.Unlock()

		wait := logstore.Relaxed
		if len(dues) > 0 {
			wait = logstore.Durable
		}
		began := time.Now()
		err := p.store(g, wait)
		refills, unconfirmed := err == nil && len(dues) > 0 && p.c.s.refillPatience != nil, g.count
		if refills { // before the client can answer the confirms
			p.mu.Lock()
			refills, unconfirmed = p.committing < refillBytes, unconfirmed+p.filling.count
			p.mu.Unlock()
		}
		p.c.s.countUnroutable(topic.Dropped, g.unroutable)
		p.c.confirm(g.overflow.split(dues), err == nil, g.began)
		if isOutOfTouch(err) && !p.c.IsGone() {
			// Who has confirms knows, and may try again here or elsewhere. To others nothing was promised.
			if len(dues) == 0 {
				p.c.s.o.log.Warnf("connection %s: %d messages that were published without confirms may be lost: %v", p.c.name, g.count, err)
			}
			err = nil
		}

		g.reset()
		p.mu.Lock()
		p.spare = p.recycle(g)
		if wait == logstore.Relaxed {
			p.relaxed = true
		}
		if err != nil {
			p.err = err
		}
		if refills {
			p.awaitWindow(unconfirmed, p.c.s.refillPatience(time.Since(began)))
		}
	}
	p.mu.Unlock()
	if p.err != nil {
		p.c.Post(func() error { return explain(p.err) })
	}
}

// commit commits a transaction with a gathering's messages. While the disk is full, it retries and
// sends connection.blocked, so that no message is lost or taken for stored. Without a majority of
// the cluster it does the same for clients that have no confirms.
func (p *publisher) commit(g *gathering, txn logstore.Txn) error {
	if g.messages.Len() == 0 && len(txn.If) == 0 {
		return nil
	}
	blocked := false
	for {
		err := g.messages.Commit(context.Background(), p.c.s.o.Store, txn)
		var reason string
		switch {
		case is[*logstore.DiskFullError](err):
			reason = "low on disk"
		case txn.Wait == logstore.Relaxed && is[*logstore.UnavailableError](err):
			reason = "no majority of the cluster"
		}
		if blocked || reason != "" {
			p.wait(reason, err)
		}
		if reason == "" {
			if blocked {
				p.c.unblock()
			}
			p.c.s.counts.publishCommits.Add(1)
			if err == nil {
				g.noteRefused()
			}
			return err
		}
		if !blocked {
			blocked = true
			p.c.s.o.log.Warnf("connection %s: publishing waits: %v", p.c.name, err)
			p.c.block(reason)
		}
		if !p.c.Pause(amqpconn.RetryEvery) {
			return err
		}
	}
}

// wait notes whether what is being committed waits for a majority, and tells those who wait for it to be committed.
func (p *publisher) wait(reason string, err error) {
	if reason == "" || !is[*logstore.UnavailableError](err) {
		err = nil
	}
	p.mu.Lock()
	if p.stuck = err; err != nil {
		p.idle.Broadcast()
	}
	p.mu.Unlock()
}

// confirm tells publishers that their messages are safe, or that they are not. All lower sequence numbers of a channel are answered already, so one answer with
// `multiple` does for each channel.
func (c *connection) confirm(dues []due, safe bool, began timing.Instant) {
	waited := began.Elapsed()
	for _, d := range dues {
		n := int64(d.last - d.first + 1)
		d.ch.answered.Store(d.last)
		d.ch.out.Lock()
		if !d.ch.silent {
			b := c.out.Begin()
			if safe && !d.refused && !d.ch.refused {
				b = (&wire.BasicAck{DeliveryTag: d.last, Multiple: n > 1}).AppendFrame(b, d.ch.id)
				c.s.counts.confirmed.Add(n)
				c.s.counts.confirmTimes.Add(waited, int(n))
			} else {
				b = (&wire.BasicNack{DeliveryTag: d.last, Multiple: n > 1}).AppendFrame(b, d.ch.id)
				c.s.counts.refused.Add(n)
				if !d.refused {
					c.s.countRefused(n)
				}
			}
			c.out.End(b)
		}
		d.ch.out.Unlock()
	}
}

// flush waits until everything that was published is committed, confirmed if it is to be, and readable. It does not wait for a majority of the cluster, though
// what was published does.
func (p *publisher) flush() error {
	p.mu.Lock()
	for p.running && p.err == nil && (p.filling.count > 0 || p.spare == nil) {
		if p.stuck != nil {
			defer p.mu.Unlock()
			return p.stuck
		}
		p.awaitIdle()
	}
	err, relaxed := p.err, p.relaxed
	p.relaxed = false
	p.mu.Unlock()
	if err == nil && relaxed {
		err = p.c.makeDurable()
	}
	return err
}

// finish commits what has gathered and ends the goroutine. If the connection is cut off, it does not wait for room on the disk.
func (p *publisher) finish() error {
	p.mu.Lock()
	if !p.running {
		p.mu.Unlock()
		return nil
	}
	p.stopping = true
	p.mu.Unlock()
	p.work.Signal()
	<-p.done
	if errors.Is(p.err, logstore.ErrClosed) {
		return nil
	}
	return p.err
}
