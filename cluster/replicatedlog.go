package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
)

// replicatedLog is the logstore.Sequencer of one node. It submits proposals through the sender, and
// reads the stream from the local replica if there is one.
type replicatedLog struct {
	o      *Options
	b      *natsServer
	s      *stream
	out    *sender
	events chan<- event
	// findBody resolves a reference to a body. It is nil if bodies are not supported.
	findBody func(ctx context.Context, sequence uint64, c *roster.Chunk) (roster.Body, error)
	// removeConsumer deletes a consumer without waiting for the response.
	removeConsumer func(name string)

	// unavailable is the reason why proposals are currently rejected, or nil. Node.tick updates it.
	unavailable atomic.Pointer[logstore.UnavailableError]
	// lowestRevision is the lowest revision among the nodes (format.go).
	lowestRevision atomic.Int32
	bypass         bypass

	// The goroutine that runs Follow owns these fields.
	roster *roster.Roster // state after sequence next-1
	next   uint64         // next stream sequence to apply; 0 before Follow
	done   int            // last proposal already applied from chunk next, or -1
	from   uint64         // next sequence to read; below next while rereading pieces
	avoid  avoidance
	pace   pace
	staged logstore.Place // location of the proposal being delivered

	last       atomic.Uint64 // the last sequence that was delivered here
	localStart atomic.Uint64 // first sequence of any incomplete proposal, or 0
	spans      spans
	known      atomic.Uint64 // highest sequence known to exist, from acknowledgements and other nodes

	admission admission
	live      func() []Member // members to fetch damaged batches from
	// situation returns the cluster as the node sees it. It is nil during offline recovery.
	situation func(now time.Time) situation
	// awaitConfirmed is Node.awaitConfirmed, or nil during offline recovery.
	awaitConfirmed func(context.Context) bool

	refused     atomic.Int64
	incarnation uint64 // random id of this process, included in its chunks

	mu          sync.Mutex
	epoch       uint64 // current or requested epoch; 0 before joining
	description []byte
	isJoined    bool
	joined      chan struct{}
	lost        error // why this node can no longer apply the replicated log; see Node.Err
}

// event is a notification from the replicated log that ends the node's membership.
type event uint8

const (
	eventGone event = iota // this node's epoch has ended
	eventLost              // this node can no longer apply the replicated log
)

// BehindError means that the next entry that a node needs was trimmed or is unreadable. The node
// must copy another node's log.
type BehindError struct {
	Need, First uint64 // stream sequences
	Damaged     bool   // the entry was not trimmed, but the replica has lost it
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
		// On failure, the consumer expires.
		b.nc.Publish("$JS.API.CONSUMER.DELETE."+o.streamName()+"."+name, nil)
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

// Staged implements logstore.Sequencer.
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
	if errtype.Is[*BehindError](err) || errtype.Is[*VersionError](err) || errors.Is(err, errStreamReplaced) {
		r.lose(err)
		<-ctx.Done() // retrying would fail in the same way
	}
	return err
}

// lose notifies the Node that it can no longer follow the replicated log.
func (r *replicatedLog) lose(why error) {
	r.mu.Lock()
	r.lost = why
	r.mu.Unlock()
	r.tell(eventLost)
}

// begin sets the starting position on the first call to Follow.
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

// gap returns the error for a stream gap, and says whether trimming or damage caused it.
func (r *replicatedLog) gap(ctx context.Context, need, got uint64) error {
	err := &BehindError{Need: need, First: got}
	if info, infoErr := r.s.info(ctx); infoErr == nil && info.State.FirstSeq <= need {
		err.Damaged = true
	}
	return err
}

// message parses and applies one stream message.
func (r *replicatedLog) message(ctx context.Context, sequence uint64, data []byte, deliver func(uint64, []byte) error) error {
	c, err := roster.ParseChunk(data)
	if err != nil {
		if errors.Is(err, roster.ErrBadChunk) {
			return fmt.Errorf("entry %d of the replicated log: %w", sequence, errors.Join(err, &BehindError{Need: sequence, First: sequence, Damaged: true}))
		}
		return fmt.Errorf("entry %d of the replicated log: %w", sequence, err)
	}
	if sequence < r.next {
		return r.recollect(ctx, sequence, &c)
	}
	if err := r.chunk(ctx, sequence, &c, deliver); err != nil {
		return err
	}
	r.next, r.done = sequence+1, -1
	r.noteLocalStart(sequence, &c)
	r.last.Store(sequence)
	return nil
}

// resolve loads the body that a chunk refers to. Call it only for accepted chunks, because a
// duplicate could wait for a body that was already freed.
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

// recollect rereads an already applied chunk, to reassemble an incomplete proposal.
func (r *replicatedLog) recollect(ctx context.Context, sequence uint64, c *roster.Chunk) error {
	if c.Kind == roster.KindPart && r.roster.Recollects(c, sequence) {
		if err := r.resolve(ctx, sequence, c); err != nil {
			return err
		}
	}
	r.roster.Recollect(c, sequence)
	return nil
}

// chunk checks a chunk against the roster, and delivers its proposals to the log if it is accepted.
func (r *replicatedLog) chunk(ctx context.Context, sequence uint64, c *roster.Chunk, deliver func(uint64, []byte) error) error {
	mine := c.Writer == r.o.Node && c.Incarnation == r.incarnation
	// A chunk's roster update is applied before its proposals. For the last piece of a split
	// proposal, it is applied afterwards.
	own := 0
	if c.Kind == roster.KindLast {
		own = 1
	}
	if r.done >= own { // the roster update is already applied, so the chunk was accepted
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
				r.retryJoin(c.Epoch)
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

// changed handles a membership change, including this node's own join or expiry.
func (r *replicatedLog) changed(c *roster.Chunk, mine bool) {
	r.noteRevisions()
	r.mu.Lock()
	if c.Kind == roster.KindJoin && mine && !r.isJoined {
		r.isJoined = true
		close(r.joined)
	}
	w := r.roster.Writers[r.o.Node]
	gone := r.isJoined && (w.Incarnation != r.incarnation || !w.Live)
	r.mu.Unlock()
	if gone {
		r.out.end(&logstore.UnavailableError{Err: ErrGone})
		r.tell(eventGone)
	}
}

func (r *replicatedLog) tell(e event) {
	select {
	case r.events <- e:
	default: // a pending event will already end the node
	}
}

// join starts a new epoch for this node, and returns it once the join is committed.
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

// wanted returns this node's current or requested epoch, or 0 before it tries to join.
func (r *replicatedLog) wanted() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.epoch
}

// noteSequence raises the highest stream sequence known to exist.
func (r *replicatedLog) noteSequence(sequence uint64) {
	for k := r.known.Load(); k < sequence && !r.known.CompareAndSwap(k, sequence); k = r.known.Load() {
	}
}

// retryJoin retries a join with the next epoch, because the requested one is taken. The usual cause
// is a delayed join from this node's previous process.
func (r *replicatedLog) retryJoin(refused uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isJoined || refused != r.epoch {
		return
	}
	r.epoch = r.roster.Writers[r.o.Node].Epoch + 1
	r.out.begin(r.epoch, r.description)
}
