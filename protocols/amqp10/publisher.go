package amqp10

import (
	"context"
	"errors"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// publishCountMax bounds the messages of one transaction of the log.
const publishCountMax = 16 << 10

// publisher commits what a connection publishes. The reader fills one gathering while the
// publisher's goroutine commits the other and tells its outcomes. A gathering in which no message
// wants an outcome is committed without waiting for the disk.
type publisher struct {
	c *connection

	mu       sync.Mutex
	work     sync.Cond // the goroutine waits here
	idle     sync.Cond // the reader waits here for room, or until all is committed
	filling  *gathering
	spare    *gathering // nil while it is being committed
	running  bool
	stopping bool
	relaxed  bool // a commit since the last flush has not waited for the disk
	used     bool // since the last rest
	blocked  bool // the commit waits for room on the disk, or for a majority of the cluster
	wanted   bool // links wait for credit
	err      error
	done     chan struct{}

	storing    *budget.Account // of the messages in both gatherings
	keeping    *budget.Account // of their buffers
	committing int             // the part of storing that is being committed
}

func (p *publisher) init(c *connection) {
	p.c, p.done = c, make(chan struct{})
	p.work.L, p.idle.L = &p.mu, &p.mu
}

// add gives a routed message to its queues, and waits while too much has gathered. The receipt has
// no link if the client wants no outcome.
func (p *publisher) add(from *link, m *message.Published, to *exchange.Route, r receipt) error {
	o := &p.c.srv.o
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.filling == nil {
		p.filling = newGathering(o)
	}
	for p.err == nil && p.filling.isFull(to, p.capacity()) {
		p.idle.Wait()
	}
	if p.err != nil {
		return p.err
	}
	g := p.filling
	number := g.messages.Len()
	if err := g.add(from, m, to, r, o); err != nil {
		return err
	}
	p.storing.Set(p.committing + g.held())
	if g.count == 1 {
		g.began = p.c.arrived
		if !p.running {
			p.running, p.spare = true, newGathering(o)
			go p.run()
		}
		p.work.Signal()
	}
	if misfit := g.messages.Misfit(number); misfit != nil && r.l == nil {
		return misfit // only the end of the link can tell the publisher
	}
	return nil
}

// window returns the bytes that a gathering usually has at most. The lock is held.
func (p *publisher) window() int { return p.storing.Window(p.c.srv.limits.PublishBytes) }

// blockedFactor is how much more than usual a blocked publisher gathers.
const blockedFactor = 8

// capacity returns the bytes beyond which the reader waits. A blocked publisher takes more while the
// budget has room, so that its links can use up their credit, and the reader goes on serving
// consumers. The lock is held.
func (p *publisher) capacity() int {
	if p.blocked {
		return p.storing.Window(blockedFactor * p.c.srv.limits.PublishBytes)
	}
	return p.window()
}

// room returns the bytes for which a link may get credit. After it has returned 0, the reader will
// be told when there is room again.
func (p *publisher) room() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	half, g := p.window()/2, p.filling
	if p.blocked || g != nil && (g.bytes() > half || g.count > publishCountMax/2) {
		p.wanted = true
		return 0
	}
	return half
}

// announceRoom wakes the reader and the links that wait for credit. The lock is held, and is
// released meanwhile.
func (p *publisher) announceRoom() {
	p.idle.Broadcast()
	if p.wanted {
		p.wanted = false
		p.mu.Unlock()
		p.c.Post(p.c.grantWanted)
		p.mu.Lock()
	}
}

// rest lets go of memory that was not used since the last call.
func (p *publisher) rest() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.used && p.spare != nil && p.filling.count == 0 && p.filling.kept+p.spare.kept > 0 {
		p.filling, p.spare = newGathering(&p.c.srv.o), newGathering(&p.c.srv.o)
		p.keeping.Set(0)
	}
	p.used = false
}

func (p *publisher) run() {
	defer close(p.done)
	p.mu.Lock()
	for p.err == nil && (p.filling.count > 0 || !p.stopping) {
		if p.filling.count == 0 {
			p.idle.Broadcast()
			p.work.Wait()
			continue
		}
		g := p.filling
		p.filling, p.spare, p.used, p.committing = p.spare, nil, true, g.held()
		p.announceRoom()
		p.mu.Unlock()
		relaxed, err := len(g.receipts) == 0, p.storeAndTell(g)
		p.mu.Lock()
		p.spare, p.relaxed, p.err = p.recycle(g), p.relaxed || relaxed, err
	}
	err := p.err
	p.idle.Broadcast()
	p.mu.Unlock()
	if err != nil {
		p.c.Post(func() error { return err })
	}
}

// storeAndTell commits a gathering, tells its outcomes and empties it. An error ends the connection
// without outcomes, because none of them says that a message may be stored or not.
func (p *publisher) storeAndTell(g *gathering) error {
	c, wait := p.c, logstore.Durable
	if len(g.receipts) == 0 {
		wait = logstore.Relaxed
	}
	err := p.store(g, wait)
	if err == nil {
		c.srv.countUnroutable(g.unroutable, g.released())
		c.tell(g.receipts, g.began.Elapsed())
	}
	g.reset()
	return err
}

// recycle returns a committed gathering for reuse, or a new one if the budget has no room for its
// buffers. The lock is held.
func (p *publisher) recycle(g *gathering) *gathering {
	p.committing = 0
	p.storing.Set(p.filling.held())
	if g.kept = g.capacity(); !p.keeping.TrySet(p.filling.kept + g.kept) {
		p.keeping.Set(p.filling.kept)
		return newGathering(&p.c.srv.o)
	}
	return g
}

// commit commits a transaction with a gathering's messages. It tries again while the disk is full,
// and for messages without outcomes also while the cluster has no majority.
func (p *publisher) commit(g *gathering, txn logstore.Txn) error {
	c := p.c
	if g.messages.Len() == 0 && len(txn.If) == 0 {
		return nil
	}
	for blocked := false; ; blocked = true {
		err := g.messages.Commit(context.Background(), c.srv.o.Store, txn)
		waits := is[*logstore.DiskFullError](err) || txn.Wait == logstore.Relaxed && is[*logstore.UnavailableError](err)
		if waits && !blocked {
			c.srv.o.log.Warnf("connection %s: publishing waits: %v", c.name, err)
			p.setBlocked(true)
		}
		if waits && c.Pause(amqpconn.RetryEvery) {
			continue
		}
		if waits || blocked {
			p.setBlocked(false)
		}
		if err == nil {
			c.srv.counts.publishCommits.Add(1)
			g.noteRefused()
		}
		return err
	}
}

func (p *publisher) setBlocked(blocked bool) {
	if blocked {
		p.c.block()
	} else {
		p.c.unblock()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.blocked = blocked
	p.announceRoom()
}

// flush waits until all that was published is readable, and its outcomes are told. It does not wait
// while publishing is blocked, so that the connection can still consume and delete to make room.
func (p *publisher) flush() error {
	p.mu.Lock()
	for p.running && p.err == nil && !p.blocked && (p.filling.count > 0 || p.spare == nil) {
		p.idle.Wait()
	}
	err, relaxed := p.err, p.relaxed && !p.blocked
	p.relaxed = p.relaxed && !relaxed
	p.mu.Unlock()
	if err == nil && relaxed {
		err = p.c.makeDurable()
	}
	return err
}

// finish commits what has gathered, and ends the goroutine. If the connection is given up, it does
// not wait for room on the disk.
func (p *publisher) finish() error {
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
