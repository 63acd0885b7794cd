package amqpconn

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
)

// Client is the protocol's side of a Publisher, whose goroutine calls it without holding a lock.
type Client[T any] interface {
	// Reroute routes a message again after a change of bindings, and sets r.Unroutable.
	Reroute(r *Receipt[T], m *message.Published, to *exchange.Route) error
	// Refused says that a message has failed when it was routed again. An error fails the commit.
	Refused(r *Receipt[T], why error) error
	// Committed tells the client the outcomes of a commit, which has failed unless err is nil. If it
	// returns an error, the publisher takes no more messages, and the protocol ends the connection.
	Committed(all []Receipt[T], waited time.Duration, err error) error
}

// PublisherOptions configure a Publisher.
type PublisherOptions struct {
	Router *exchange.Router
	Now    func() time.Time
	Bytes  int // that are published and not yet committed
	// Patience says how long to wait for the client's window after a commit that took so long. Nil
	// means not at all. See refill.go.
	Patience func(commit time.Duration) time.Duration
	// KeepsUntold has a message without an outcome kept or diverted if a queue or a schema refuses it.
	KeepsUntold bool
	// GrantCredit is set by a protocol that stops its publishers by credit, so that its reader goes on
	// while a commit is blocked. It is posted to the reader when there is Room again.
	GrantCredit func() error
}

// Publisher commits what a connection publishes. The reader fills one gathering while the
// publisher's goroutine commits the other and tells its outcomes, so a slow disk makes larger
// transactions. A gathering in which no message wants an outcome does not wait for the disk.
type Publisher[T any] struct {
	c      *Conn
	client Client[T]
	o      PublisherOptions

	mu       sync.Mutex
	work     sync.Cond // the goroutine waits here
	idle     sync.Cond // the reader waits here for room, or until all is committed
	filling  *gathering[T]
	spare    *gathering[T] // nil while it is being committed
	running  bool
	stopping bool
	relaxed  bool  // a commit since the last flush has not waited for the disk
	used     bool  // since the last rest
	starved  bool  // Room has returned 0
	blocked  error // why the commit waits for the disk or for a majority
	err      error
	done     chan struct{}
	refill   refill
	hurried  int // goroutines in awaitIdle
	commits  int // that have ended

	storing    *budget.Account // of the messages in both gatherings
	keeping    *budget.Account // of their buffers
	committing int             // the part of storing that is being committed
}

// Init comes after the connection's, and before all other methods.
func (p *Publisher[T]) Init(c *Conn, client Client[T], o PublisherOptions) {
	p.c, p.client, p.o, p.done = c, client, o, make(chan struct{})
	p.work.L, p.idle.L = &p.mu, &p.mu
	p.storing = c.o.Store.Memory().Account(budget.Incoming, nil)
	p.keeping = c.o.Store.Memory().Account(budget.Spare, nil)
}

// Release gives the publisher's memory back to the budget. It follows Finish and the last Rest.
func (p *Publisher[T]) Release() {
	p.storing.Set(0)
	p.keeping.Set(0)
}

func (p *Publisher[T]) newGathering() *gathering[T] {
	return &gathering[T]{messages: publish.Gathering{Log: p.c.o.Store, Gate: p.o.Router.Gate(), Direct: true}}
}

// Add gives a routed message to its queues, and waits while too much has gathered. The route has a
// version only if it is provisional. After an error the client will get no receipt that it wants.
func (p *Publisher[T]) Add(m *message.Published, to *exchange.Route, from T, wantsOutcome bool, arrived timing.Instant) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.filling == nil {
		p.filling = p.newGathering()
	}
	for p.err == nil && p.filling.isFull(to, p.capacity()) {
		p.awaitIdle()
	}
	dropped := len(to.Queues) == 0 && to.Version == nil
	if p.err != nil || dropped && !wantsOutcome {
		return p.err
	}
	g := p.filling
	r := Receipt[T]{From: from, Wanted: wantsOutcome, Unroutable: len(to.Queues) == 0 && !dropped, number: unplaced}
	if err := p.place(g, &r, to); err != nil {
		return err
	}
	if !dropped && p.c.o.Store.IsFollowing() {
		g.spool.Add(m, int32(g.count()))
		if g.version == nil {
			g.version = to.Version
		}
	}
	g.receipts, g.wanted = append(g.receipts, r), g.wanted || wantsOutcome
	g.isWide = g.isWide || len(to.Queues) >= wideQueues
	p.storing.Set(p.committing + g.held())
	if g.count() == 1 {
		g.began = arrived
		if !p.running {
			p.running, p.spare = true, p.newGathering()
			go p.run()
		}
		p.work.Signal()
	}
	p.noteAdded()
	return g.untold(&r)
}

// place adds a message for the queues of its route, if there are any.
func (p *Publisher[T]) place(g *gathering[T], r *Receipt[T], to *exchange.Route) error {
	if len(to.Queues) == 0 {
		return nil
	}
	number, keeps := g.messages.Len(), p.o.KeepsUntold && !r.Wanted
	g.messages.Diverts, g.messages.Keeps = keeps, keeps
	err := g.messages.Add(to.Queues, &to.Message, p.o.Now().UnixMilli())
	if err == nil {
		r.number = int32(number)
	}
	return err
}

// blockedFactor is how much more than usual a blocked publisher gathers.
const blockedFactor = 8

// capacity returns the bytes beyond which the reader waits. A blocked publisher with credit takes
// more while the budget has room, so that its links can use up their credit, and the reader goes on
// serving consumers. The lock is held.
func (p *Publisher[T]) capacity() int {
	if p.blocked != nil && p.o.GrantCredit != nil {
		return p.storing.Window(blockedFactor * p.o.Bytes)
	}
	return p.storing.Window(p.o.Bytes)
}

// Room returns the bytes for which the client may get credit. If it returns 0, the publisher calls
// GrantCredit once there is room again.
func (p *Publisher[T]) Room() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	half, g := p.storing.Window(p.o.Bytes)/2, p.filling
	if p.blocked != nil || g != nil && (g.bytes() > half || g.count() > GatheredMax/2) {
		p.starved = true
		p.stopAwaitingWindow()
		return 0
	}
	return half
}

// announceRoom wakes the reader, and has it grant credit. The lock is held, and is released
// meanwhile.
func (p *Publisher[T]) announceRoom() {
	p.idle.Broadcast()
	if p.starved {
		p.starved = false
		p.mu.Unlock()
		p.c.Post(p.o.GrantCredit)
		p.mu.Lock()
	}
}

// IsBlocked reports whether a commit waits for room on the disk, or for a majority of the cluster.
func (p *Publisher[T]) IsBlocked() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.blocked != nil
}

// Waiting returns the number of messages whose commit has not begun.
func (p *Publisher[T]) Waiting() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.filling == nil {
		return 0
	}
	return p.filling.count()
}

// Rest lets go of memory that was not used since the last call.
func (p *Publisher[T]) Rest() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.used && p.spare != nil && p.filling.count() == 0 && p.filling.kept+p.spare.kept > 0 {
		p.filling, p.spare = p.newGathering(), p.newGathering()
		p.keeping.Set(0)
	}
	p.used = false
}

func (p *Publisher[T]) run() {
	defer close(p.done)
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.err == nil && (p.filling.count() > 0 || !p.stopping) {
		if p.filling.count() > 0 {
			p.awaitFlood(p.o.Router.GiveWay)
			p.commitNext()
		} else {
			p.idle.Broadcast()
			p.work.Wait()
		}
	}
	p.idle.Broadcast()
}

// commitNext commits the gathering that was being filled, and tells its outcomes. The lock is held,
// and is released meanwhile.
func (p *Publisher[T]) commitNext() {
	g := p.filling
	p.filling, p.spare, p.used, p.committing = p.spare, nil, true, g.held()
	p.announceRoom()
	p.mu.Unlock()

	began, relaxed, isSmall := time.Now(), !g.wanted, g.held() < RefillBytes
	err := p.store(g)
	refills, unconfirmed := err == nil && !relaxed && isSmall && p.o.Patience != nil, g.count()
	if refills {
		unconfirmed += p.Waiting() // before the client can answer the outcomes
	}
	err = p.client.Committed(g.receipts, g.began.Elapsed(), err)
	g.reset()

	p.mu.Lock()
	p.spare, p.relaxed, p.err = p.recycle(g), p.relaxed || relaxed, err
	p.commits++
	if refills {
		p.awaitWindow(unconfirmed, p.o.Patience(time.Since(began)))
	}
}

// recycle returns a committed gathering for reuse, or a new one if the budget has no room for its
// buffers. The lock is held.
func (p *Publisher[T]) recycle(g *gathering[T]) *gathering[T] {
	p.committing = 0
	p.storing.Set(p.filling.held())
	g.kept = g.capacity()
	if !p.keeping.TrySet(p.filling.kept + g.kept) {
		p.keeping.Set(p.filling.kept)
		return p.newGathering()
	}
	return g
}

// Flush waits until all that was published is readable, and its outcomes are told. With credit it
// does not wait for a blocked commit, so that the connection can still consume and delete to make
// room. Without credit it waits for the disk, and fails while the cluster has no majority.
func (p *Publisher[T]) Flush() error {
	relaxed, err := p.awaitCommitted()
	if err == nil && relaxed {
		err = p.c.o.Store.AwaitDurable(context.Background())
	}
	return err
}

func (p *Publisher[T]) awaitCommitted() (relaxed bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.running && p.err == nil && (p.filling.count() > 0 || p.spare == nil) {
		switch {
		case p.blocked != nil && p.o.GrantCredit != nil:
			return false, nil
		case is[*logstore.UnavailableError](p.blocked):
			return false, p.blocked
		}
		p.awaitIdle()
	}
	relaxed, p.relaxed = p.relaxed, false
	return relaxed, p.err
}

// Finish commits what has gathered, and ends the goroutine. If the connection is given up, it does
// not wait for room on the disk.
func (p *Publisher[T]) Finish() error {
	p.mu.Lock()
	running := p.running
	p.stopping = true
	p.mu.Unlock()
	if !running {
		return nil
	}
	p.work.Signal()
	<-p.done
	if errors.Is(p.err, logstore.ErrClosed) {
		return nil
	}
	return p.err
}
