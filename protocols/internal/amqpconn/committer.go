package amqpconn

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/direct"
	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/viewlayer/dedup"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
)

// committer commits messages in order. The reader fills one batch while the committer's goroutine
// commits the other and reports its outcomes, so a slow disk leads to larger transactions. A batch
// in which no message expects an outcome does not wait for the disk. Publisher documents the
// methods.
type committer[T any] struct {
	c      *Conn
	id     int // plainCommitter or uploadCommitter
	client Client[T]
	o      PublisherOptions
	// producer is nil unless the committer may wait for uploads. The committer's goroutine owns it.
	producer *direct.Producer

	mu       sync.Mutex
	work     sync.Cond // the goroutine waits here
	idle     sync.Cond // the reader waits here for space, or until everything is committed
	filling  *writeBatch[T]
	spare    *writeBatch[T] // nil while that batch is being committed
	running  bool
	stopping bool
	relaxed  bool  // a commit since the last flush has not waited for the disk
	used     bool  // a message was added since the last call of rest
	starved  bool  // the last call of room returned 0
	blocked  error // why the commit waits for the disk or for a majority
	err      error
	done     chan struct{}
	refill   refill
	pipeline pipeline
	hurried  int   // number of goroutines in awaitIdle
	commits  int   // number of finished commits
	added    int64 // number of messages added

	lastUnwanted int             // the commit with the newest message that expects no outcome
	dropOrphan   <-chan struct{} // nil unless the committer has outlived its connection; see orphans.go

	storing    *budget.Account // counts the messages in both batches
	keeping    *budget.Account // counts the buffers of both batches
	committing int             // the part of storing that is being committed

	onOutage func(cause error) <-chan struct{} // for Txn.OnOutage; a field, so that commits do not allocate it
	isFreed  dedup.Settles                     // likewise
}

func (p *committer[T]) init(c *Conn, client Client[T], o PublisherOptions) {
	p.c, p.client, p.o, p.done = c, client, o, make(chan struct{})
	p.work.L, p.idle.L = &p.mu, &p.mu
	p.onOutage, p.isFreed = p.awaitMajority, c.FreedIDs.isFreed
	p.storing = c.o.Store.Memory().Account(budget.Incoming, nil)
	p.keeping = c.o.Store.Memory().Account(budget.Spare, nil)
}

func (p *committer[T]) release() {
	if !p.isOrphan() { // finish has returned, so this no longer changes
		p.releaseMemory()
	}
}

func (p *committer[T]) releaseMemory() {
	p.storing.Set(0)
	p.keeping.Set(0)
}

func (p *committer[T]) newWriteBatch() *writeBatch[T] {
	return &writeBatch[T]{messages: publish.WriteBatch{Log: p.c.o.Store, Gate: p.o.Router.Gate(), Direct: p.producer != nil, Producer: p.producer}}
}

// add adds a message, and records its position in order.
func (p *committer[T]) add(m *message.Published, to *exchange.Route, from T, wantsOutcome bool, arrived timing.Instant, order *Order) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.filling == nil {
		p.filling = p.newWriteBatch()
	}
	for p.err == nil && p.filling.isFull(to, p.capacity()) {
		p.awaitIdle()
	}
	dropped := len(to.Queues) == 0 && to.Version == nil
	if p.err != nil || dropped && !wantsOutcome && len(to.Captures) == 0 && !p.o.TellsUnroutable {
		return p.err
	}
	g := p.filling
	r := PublishResult[T]{From: from, Wanted: wantsOutcome, Unroutable: len(to.Queues) == 0 && (!dropped || p.o.TellsUnroutable), isFinal: dropped, number: unplaced}
	if err := p.place(g, &r, to); err != nil {
		return err
	}
	if dropped && len(to.Captures) > 0 && p.c.o.Store.IsFollowing() {
		g.spool.Add(&to.Message, int32(g.count()))
	} else if !dropped && p.c.o.Store.IsFollowing() {
		g.spool.Add(m, int32(g.count()))
		g.noteReply(m, to)
		if g.version == nil {
			g.version = to.Version
		}
	}
	g.results, g.wanted = append(g.results, r), g.wanted || wantsOutcome
	p.added++
	order.commit, order.Barrier.newest[p.id] = p.lastCommit(), p.added
	if !wantsOutcome {
		p.lastUnwanted = order.commit
	}
	g.isWide = g.isWide || len(to.Queues) >= wideQueues
	p.storing.Set(p.committing + g.held())
	if g.count() == 1 {
		g.began = arrived
		if !p.running {
			p.running, p.spare = true, p.newWriteBatch()
			go p.run()
		}
		p.work.Signal()
	}
	p.noteAdded()
	return g.untold(&r)
}

// place adds a message for the queues and capture topics of its route, if there are any.
func (p *committer[T]) place(g *writeBatch[T], r *PublishResult[T], to *exchange.Route) error {
	if len(to.Queues)+len(to.Captures) == 0 {
		return nil
	}
	number, keeps := g.messages.Len(), p.o.KeepsUntold && !r.Wanted
	g.messages.Diverts, g.messages.Keeps = keeps, keeps
	err := g.messages.AddCaptured(to.Queues, to.Captures, &to.Message, p.o.Now().UnixMilli())
	if err == nil {
		r.number = int32(number)
	}
	return err
}

// blockedFactor is how much more than usual a blocked publisher buffers.
const blockedFactor = 8

// capacity returns the size above which the reader waits. A blocked publisher with credit accepts
// more while the budget allows, so that its links can use up their credit and the reader keeps
// serving consumers. The caller holds the lock.
func (p *committer[T]) capacity() int {
	if p.blocked != nil && p.o.GrantCredit != nil {
		return p.storing.Window(blockedFactor * p.o.Bytes)
	}
	return p.storing.Window(p.o.Bytes)
}

func (p *committer[T]) space() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	half, g := p.storing.Window(p.o.Bytes)/2, p.filling
	if p.blocked != nil || g != nil && (g.bytes() > half || g.count() > WriteBatchMax/2) {
		p.starved = true
		p.stopAwaitingWindow()
		return 0
	}
	return half
}

// announceCapacity wakes the reader, and makes it grant credit. The lock is held, and is released
// meanwhile.
func (p *committer[T]) announceCapacity() {
	p.idle.Broadcast()
	if p.starved {
		p.starved = false
		p.mu.Unlock()
		p.c.Post(p.o.GrantCredit)
		p.mu.Lock()
	}
}

func (p *committer[T]) isBlocked() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.blocked != nil
}

func (p *committer[T]) held() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.committing + p.filling.held()
}

func (p *committer[T]) waiting() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.filling == nil {
		return 0
	}
	return p.filling.count()
}

func (p *committer[T]) rest() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.used && p.spare != nil && p.filling.count() == 0 && p.filling.kept+p.spare.kept > 0 {
		p.filling, p.spare = p.newWriteBatch(), p.newWriteBatch()
		p.keeping.Set(0)
	}
	p.used = false
}

func (p *committer[T]) run() {
	var err error
	p.mu.Lock()
	for p.err == nil && (p.filling.count() > 0 || !p.stopping) {
		if p.filling.count() > 0 {
			p.awaitFlood(p.o.Router.GiveWay)
			err = p.commitNext()
		} else {
			p.idle.Broadcast()
			p.work.Wait()
		}
	}
	p.idle.Broadcast()
	if p.isOrphan() {
		p.finishOrphan(err)
	} else {
		defer close(p.done)
	}
	p.mu.Unlock()
	p.pipeline.drain()
}

// commitNext commits the batch that was being filled, and reports its outcomes. An error stops the
// committer. The caller holds the lock, which is released during the commit.
func (p *committer[T]) commitNext() error {
	g, end := p.filling, p.added
	p.filling, p.spare, p.used, p.committing = p.spare, nil, true, g.held()
	p.announceCapacity()
	pipelines := p.mayPipeline(g)
	p.mu.Unlock()

	began, relaxed, isSmall := time.Now(), !g.wanted, g.held() < RefillBytes
	err := p.store(g, pipelines)
	if err == nil { // the protocol decides in Committed whether a refusal counts as an answer
		start := end - int64(g.count())
		p.c.progress.advance(p.id, start, start+int64(g.countBeforeRefusal()))
	}
	if pipelines && err == nil {
		p.mu.Lock()
		p.reportLater(g, end)
		g.reset()
		p.spare, p.relaxed = p.recycle(g), p.relaxed || relaxed
		return nil
	}
	p.pipeline.drain()
	refills, unconfirmed := err == nil && !relaxed && isSmall && p.o.Patience != nil, g.count()
	if refills {
		unconfirmed += p.waiting() // count these before the client can react to the outcomes
	}
	err = p.client.Committed(g.results, g.began.Elapsed(), err)
	p.c.progress.conclude(p.id, end, err)
	g.reset()

	p.mu.Lock()
	p.spare, p.relaxed, p.err = p.recycle(g), p.relaxed || relaxed, cmp.Or(p.err, err)
	p.commits++
	if refills {
		p.awaitWindow(unconfirmed, p.o.Patience(time.Since(began)))
	}
	return err
}

// recycle returns a committed batch for reuse, or a new one if the budget has no room for its
// buffers. The caller holds the lock.
func (p *committer[T]) recycle(g *writeBatch[T]) *writeBatch[T] {
	p.committing = 0
	p.storing.Set(p.filling.held())
	g.kept = g.capacity()
	if !p.keeping.TrySet(p.filling.kept + g.kept) {
		p.keeping.Set(p.filling.kept)
		return p.newWriteBatch()
	}
	return g
}

func (p *committer[T]) flush(waits bool) error {
	relaxed, err := p.awaitCommitted(waits)
	if err == nil && relaxed {
		err = p.c.o.Store.AwaitDurable(context.Background())
	}
	return err
}

func (p *committer[T]) awaitCommitted(waits bool) (relaxed bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for waits && p.running && p.err == nil && p.commits < p.lastCommit() {
		switch {
		case p.blocked != nil && p.o.GrantCredit != nil:
			return false, nil
		case errtype.Is[*logstore.UnavailableError](p.blocked):
			return false, p.blocked
		}
		p.awaitIdle()
	}
	relaxed, p.relaxed = p.relaxed, false
	return relaxed, p.err
}

func (p *committer[T]) finish() error {
	p.mu.Lock()
	running := p.running
	p.stopping = true
	p.mu.Unlock()
	if !running {
		return nil
	}
	p.work.Signal()
	<-p.done
	if p.isOrphan() || errors.Is(p.err, logstore.ErrClosed) {
		return nil
	}
	return p.err
}
