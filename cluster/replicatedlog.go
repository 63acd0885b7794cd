package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
)

// replicatedLog is the logstore.Sequencer of one node. Proposals go out by the sender; the stream
// is followed from the copy that this node's own server has, if it has one.
type replicatedLog struct {
	o      *Options
	b      *natsServer
	s      *stream
	out    *sender
	events chan<- event
	// findBody returns what a name stands for. It is nil where there are no bodies.
	findBody func(ctx context.Context, sequence uint64, c *roster.Chunk) (roster.Body, error)
	// removeConsumer deletes a consumer and does not wait for the answer.
	removeConsumer func(name string)

	// unavailable says why proposals are refused now; nil: they are not. The membership's clock sets
	// it.
	unavailable atomic.Pointer[logstore.UnavailableError]
	// canShare: all nodes read shared batches (format.go).
	canShare atomic.Bool
	// lowestRevision is the lowest revision among the nodes (format.go).
	lowestRevision atomic.Int32
	// attending has the members, unless one is not live or cannot deal (handover.go).
	attending atomic.Pointer[[]stopping]
	// hasDealt is set once this process has read a chunk that deals (flush.go).
	hasDealt atomic.Bool
	bypass   bypass

	// Of the following goroutine.
	roster *roster.Roster // as of next-1
	next   uint64         // the sequence of the stream that must come now; 0: following has not begun
	done   int            // the last place of the chunk next that the log has already; -1: it has nothing of it
	from   uint64         // pieces of proposals are read again from here up to next
	avoid  avoidance
	pace   pace
	staged logstore.Place // of the proposal that is being delivered

	last  atomic.Uint64 // the last sequence that was delivered here
	floor atomic.Uint64 // everything from here on is needed for what is not whole yet; 0: nothing
	spans spans
	known atomic.Uint64 // a sequence that is known to exist, from acknowledgements and other nodes

	admission admission
	live      func() []Member // the members that may send a batch
	// situation returns the cluster as the node sees it. It is nil where no node follows.
	situation func(now time.Time) situation

	refused     atomic.Int64
	incarnation uint64 // of this process: its chunks have it

	mu          sync.Mutex
	epoch       uint64 // of this node, or that which it asks for; 0: it does not yet
	description []byte
	isIn        bool
	joined      chan struct{}
	lost        error // why this node cannot follow any more; see Node.Err
}

// event is something of the replicated log that the membership must know at once.
type event uint8

const (
	eventGone event = iota // this node's epoch is over
	eventLost              // this node cannot follow any more
)

// BehindError means that what a node must apply next is not in the stream any more, or cannot be
// read: it needs a copy of another node's log.
type BehindError struct {
	Need, First uint64 // sequences of the stream
	Damaged     bool   // the stream had it, and this server's copy has not
}

func (e *BehindError) Error() string {
	if e.Damaged {
		return fmt.Sprintf("entry %d of the replicated log is missing but was not trimmed (the next "+
			"entry is %d): a replica is damaged, on this node or on the node that it "+
			"caught up from; restarting with a copy of another node's log", e.Need, e.First)
	}
	return fmt.Sprintf("entry %d of the replicated log was trimmed (the oldest entry is %d): this node was offline for too long; restarting with a copy of another node's log", e.Need, e.First)
}

func newReplicatedLog(o *Options, b *natsServer, s *stream, events chan<- event) *replicatedLog {
	r := &replicatedLog{o: o, b: b, s: s, events: events, incarnation: randomNumber(), joined: make(chan struct{})}
	r.removeConsumer = func(name string) {
		b.nc.Publish("$JS.API.CONSUMER.DELETE."+o.streamName()+"."+name, nil) // it expires too
	}
	subject := o.subject("order")
	r.out = newSender(o.Node, r.incarnation, func(chunk []byte) error { return b.nc.Publish(subject, chunk) }, o.disks, resendAfter, resendPause)
	return r
}

// Propose implements logstore.Sequencer.
func (r *replicatedLog) Propose(ctx context.Context, p []byte) error {
	if u := r.unavailable.Load(); u != nil {
		return u
	}
	return r.out.propose(ctx, p)
}

// Available implements logstore.Sequencer.
func (r *replicatedLog) Available() error {
	if u := r.unavailable.Load(); u != nil {
		return u
	}
	return nil
}

// Attach implements logstore.Sequencer.
func (r *replicatedLog) Attach(s *logstore.Store) (err error) {
	r.roster, err = roster.Load(s)
	return err
}

var _ logstore.StagingSequencer = (*replicatedLog)(nil)

// Staged implements logstore.StagingSequencer.
func (r *replicatedLog) Staged() logstore.Place { return r.staged }

// Follow implements logstore.Sequencer.
func (r *replicatedLog) Follow(ctx context.Context, after uint64, deliver func(uint64, []byte) error) error {
	r.begin(after)
	err := r.read(ctx, func(sequence uint64, data []byte) error {
		switch {
		case sequence < r.from:
			return nil
		case sequence > r.from:
			return r.gap(ctx, r.from, sequence)
		}
		err := r.message(ctx, sequence, data, deliver)
		if err == nil {
			r.from++
		}
		return err
	})
	if errors.As(err, new(*BehindError)) || errors.As(err, new(*VersionError)) || errors.Is(err, errStreamReplaced) {
		r.lose(err)
		<-ctx.Done() // it would fail in the same way each time
	}
	return err
}

// lose tells the membership that this node cannot follow any more.
func (r *replicatedLog) lose(why error) {
	r.mu.Lock()
	r.lost = why
	r.mu.Unlock()
	r.tell(eventLost)
}

// begin finds where following begins, when it does for the first time.
func (r *replicatedLog) begin(after uint64) {
	if r.next == 0 {
		sequence, place := r.s.split(after)
		r.next, r.done = max(sequence, 1), place
		if sequence == 0 {
			r.done = -1
		}
		if r.from = r.roster.FirstPart(); r.from == 0 || r.from > r.next {
			r.from = r.next
		}
	}
}

// gap says what it means that the stream goes on with another sequence than the one that must come.
func (r *replicatedLog) gap(ctx context.Context, need, got uint64) error {
	err := &BehindError{Need: need, First: got}
	if info, infoErr := r.s.info(ctx); infoErr == nil && info.State.FirstSeq <= need {
		err.Damaged = true
	}
	return err
}

// message takes in one message of the stream.
func (r *replicatedLog) message(ctx context.Context, sequence uint64, data []byte, deliver func(uint64, []byte) error) error {
	c, err := roster.ParseChunk(data)
	if err != nil {
		if errors.Is(err, roster.ErrBadChunk) {
			return fmt.Errorf("entry %d of the replicated log: %w", sequence, errors.Join(err, &BehindError{Need: sequence, First: sequence, Damaged: true}))
		}
		return fmt.Errorf("entry %d of the replicated log: %w", sequence, err)
	}
	if data[0] >= dealingFormat {
		r.hasDealt.Store(true)
	}
	if sequence < r.next {
		return r.recollect(ctx, sequence, &c)
	}
	if err := r.chunk(ctx, sequence, &c, deliver); err != nil {
		return err
	}
	r.next, r.done = sequence+1, -1
	r.noteFloor(sequence, &c)
	r.last.Store(sequence)
	return nil
}

// resolve gives a name its content. Only a chunk that counts is resolved: a name that comes twice
// would wait for a body that has been freed.
func (r *replicatedLog) resolve(ctx context.Context, sequence uint64, c *roster.Chunk) error {
	if !c.LacksBody() {
		return nil
	}
	if r.findBody == nil {
		return &missingBodyError{c.Named, c.Writer, sequence}
	}
	b, err := r.findBody(ctx, sequence, c)
	c.Body, c.Staged = b.Content, b.Staged
	return err
}

// recollect takes in a chunk that the log has counted already.
func (r *replicatedLog) recollect(ctx context.Context, sequence uint64, c *roster.Chunk) error {
	if c.Kind == roster.KindPart && r.roster.Recollects(c, sequence) {
		if err := r.resolve(ctx, sequence, c); err != nil {
			return err
		}
	}
	r.roster.Recollect(c, sequence)
	return nil
}

// chunk judges a chunk and hands what counts to the log.
func (r *replicatedLog) chunk(ctx context.Context, sequence uint64, c *roster.Chunk, deliver func(uint64, []byte) error) error {
	mine := c.Writer == r.o.Node && c.Incarnation == r.incarnation
	// The chunk's changes of the roster are applied first. Only the change that ends a proposal's
	// pieces follows that proposal.
	own := 0
	if c.Kind == roster.KindLast {
		own = 1
	}
	if r.done >= own { // the log has it, so it was accepted
		if c.Kind != roster.KindLast {
			if err := r.resolve(ctx, sequence, c); err != nil {
				return err
			}
		}
		r.roster.Recollect(c, sequence)
	} else {
		if v := r.roster.Judge(c); v != roster.Accepted {
			r.refused.Add(1)
			if mine && v == roster.Early {
				r.out.resend()
			}
			if mine && v == roster.Repeated {
				r.out.seen(c.Epoch, c.Number, time.Now())
			}
			if mine && v == roster.Expired && c.Kind == roster.KindJoin {
				r.askAgain(c.Epoch)
			}
			return nil
		}
		if err := r.resolve(ctx, sequence, c); err != nil {
			return err
		}
		ops, whole, err := r.roster.Take(c, sequence)
		if err != nil {
			return fmt.Errorf("entry %d of the replicated log: %w", sequence, err)
		}
		if whole != nil && r.done < 0 {
			if err := deliver(r.s.number(sequence, 0), whole); err != nil {
				return err
			}
		}
		if c.Kind == roster.KindJoin {
			ops = append(ops, logstore.Put(identityKey, []byte(r.s.identity)))
		}
		if len(ops) > 0 {
			if err := deliver(r.s.number(sequence, own), logstore.EncodeProposal(&logstore.Txn{Do: ops})); err != nil {
				return err
			}
		}
	}
	if c.Kind == roster.KindData {
		err := c.Proposals(func(place, at int, p []byte) error {
			if place <= r.done {
				return nil
			}
			r.staged = logstore.Place{Segment: c.Staged.Segment, Pos: c.Staged.Pos + uint32(at)}
			return deliver(r.s.number(sequence, place), p)
		})
		r.staged = logstore.Place{}
		if err != nil {
			return err
		}
	}
	now := time.Now()
	if mine {
		r.out.seen(c.Epoch, c.Number, now)
	}
	r.out.noteOrdered(c, now)
	switch c.Kind {
	case roster.KindJoin, roster.KindGone, roster.KindLeave, roster.KindForget:
		r.changed(c, mine)
	}
	return nil
}

// changed tells the membership.
func (r *replicatedLog) changed(c *roster.Chunk, mine bool) {
	r.noteFormats()
	r.noteAttendance()
	r.mu.Lock()
	if c.Kind == roster.KindJoin && mine && !r.isIn {
		r.isIn = true
		close(r.joined)
	}
	w := r.roster.Writers[r.o.Node]
	gone := r.isIn && (w.Incarnation != r.incarnation || !w.Live)
	r.mu.Unlock()
	if gone {
		r.out.end(&logstore.UnavailableError{Err: ErrGone})
		r.tell(eventGone)
	}
}

func (r *replicatedLog) tell(e event) {
	select {
	case r.events <- e:
	default: // there are enough waiting to be looked at
	}
}

// join begins an epoch of this node and returns it when the replicated log has it.
func (r *replicatedLog) join(ctx context.Context, after uint64, description []byte) (epoch uint64, err error) {
	r.mu.Lock()
	r.epoch, r.description = after+1, description
	r.mu.Unlock()
	r.out.begin(after+1, description)
	select {
	case <-r.joined:
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.epoch, nil
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}

// wanted returns the epoch that this node has or asks for; 0: it does not yet.
func (r *replicatedLog) wanted() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.epoch
}

// know notes that the stream has a sequence.
func (r *replicatedLog) know(sequence uint64) {
	for k := r.known.Load(); k < sequence && !r.known.CompareAndSwap(k, sequence); k = r.known.Load() {
	}
}

// askAgain asks for the next epoch, since somebody else has the one that this process wanted: most
// often what the process before it had still on its way.
func (r *replicatedLog) askAgain(refused uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isIn || refused != r.epoch {
		return
	}
	r.epoch = r.roster.Writers[r.o.Node].Epoch + 1
	r.out.begin(r.epoch, r.description)
}
