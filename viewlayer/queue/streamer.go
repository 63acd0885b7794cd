package queue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/stream"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// streamRest is the idle time after which a stream consumer's buffers are freed.
const streamRest = time.Second

// feed is where a streamer gets its messages.
type feed interface {
	// step does a bounded amount of work. If waits is true, the streamer must wait: for messages if
	// atEnd is true, and otherwise for credit.
	step(st *streamer) (waits, atEnd bool, err error)
	// See stream.Reader for these methods.
	Grow(*topic.Topic)
	Pause()
	Rest()
}

// gaplessSink is a sink that is cancelled when it would skip records that were removed.
type gaplessSink interface{ EndsWhenOvertaken() }

type streamFeed struct{ *stream.Reader }

func (f streamFeed) step(st *streamer) (waits, atEnd bool, err error) {
	for _, to := range st.takeRewinds() {
		f.Rewind(int32(to.Partition), to.Offset)
	}
	messages, atEnd, err := f.Peek(st.ctx)
	missed := f.TakeMissed()
	st.q.noteStreamMiss(missed)
	if _, ends := st.sink.(gaplessSink); ends && missed > 0 && !st.q.Topic().Compacts() {
		return false, false, fmt.Errorf("it has read too slowly, and %d messages were removed before it got them", missed)
	}
	if err != nil || atEnd || len(messages) == 0 {
		return atEnd, atEnd, err
	}
	took := st.deliver(len(messages), func(i int) Delivery {
		m := &messages[i]
		return Delivery{Queue: st.q, Record: m.Record, Timestamp: m.Timestamp, Offset: m.Offset, Partition: m.Partition}
	})
	f.Advance(took)
	return took == 0, false, nil
}

// streamer is the goroutine that delivers to one consumer of a stream, or to one browser.
type streamer struct {
	q          *Queue
	sink       Sink
	reader     feed
	deliveries []Delivery

	woken, grown chan struct{}
	unwatch      []func()         // cancels each partition's growth notification
	rest         <-chan time.Time // idle timer; nil if there are no buffers to free
	active       bool             // the reader was used since rest was set

	drains  chan chan struct{} // drain requests; each is closed when the streamer next waits
	drained chan struct{}      // the pending drain request, or nil
	ended   chan struct{}

	mu      sync.Mutex // held during a delivery, and to cancel or rewind
	rewinds []Position // pending rewinds, at most one per partition
	ctx     context.Context
	cancel  context.CancelFunc
}

func newStreamer(q *Queue, sink Sink, reader feed) *streamer {
	st := &streamer{q: q, sink: sink, reader: reader, woken: make(chan struct{}, 1), grown: make(chan struct{}, 1)}
	st.drains, st.ended = make(chan chan struct{}), make(chan struct{})
	st.ctx, st.cancel = context.WithCancel(context.Background())
	return st
}

// wake signals that the consumer's credit has grown, or that the topic was changed or deleted.
func (st *streamer) wake() {
	notify(st.woken)
}

// stop ends the deliveries, and reports whether this was the first call.
func (st *streamer) stop() (first bool) {
	st.mu.Lock()
	defer st.mu.Unlock()
	defer st.cancel()
	return st.ctx.Err() == nil
}

// Rewind makes the consumer of a stream read a partition again from a message that it has already
// received. No later message of the partition is delivered before that one. Rewind calls between
// after the last delivery from the former position and before the first from the new one. The
// caller must hold no lock that the sink takes.
func (c *Consumer) Rewind(to Position, between func()) {
	st := c.streamer
	st.mu.Lock()
	defer st.mu.Unlock()
	between()
	if i := slices.IndexFunc(st.rewinds, func(p Position) bool { return p.Partition == to.Partition }); i >= 0 {
		st.rewinds[i].Offset = min(st.rewinds[i].Offset, to.Offset)
	} else {
		st.rewinds = append(st.rewinds, to)
	}
	st.wake()
}

func (st *streamer) takeRewinds() (all []Position) {
	st.mu.Lock()
	defer st.mu.Unlock()
	all, st.rewinds = st.rewinds, nil
	return all
}

// attach registers the streamer with its Queue. This keeps the Queue loaded, so that the streamer
// is told if it is deleted.
func (st *streamer) attach() (detach func()) {
	q := st.q.lockCurrent()
	defer q.mu.Unlock()
	if q.streamers == nil {
		q.streamers = map[*streamer]bool{}
	}
	q.streamers[st], st.q = true, q
	return func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		delete(q.streamers, st)
	}
}

func (st *streamer) serve() {
	defer close(st.ended)
	defer st.attach()()
	v, t := st.q.v, st.q.t
	st.q.latestRules() // the topic may have changed before the streamer was listed
	defer func() {
		for _, cancel := range st.unwatch {
			cancel()
		}
	}()
	defer st.reader.Rest()
	err := st.q.goneOr(st.run())
	if st.ctx.Err() != nil || errors.Is(err, logstore.ErrClosed) {
		return
	}
	if !isDeleted(err) {
		v.log.Warnf("a consumer of stream '%s' in vhost '%s' is cancelled: %v", t.Name, t.Namespace, err)
	}
	if sink, fails := st.sink.(FailingSink); fails && isDamage(err) {
		sink.Failed(err)
	} else {
		st.sink.Cancelled(err.Error())
	}
}

func (st *streamer) run() error {
	var remote remoteLog
	for st.ctx.Err() == nil {
		st.watchPartitions()
		waits, atEnd, err := st.reader.step(st)
		if partition.IsRemote(err) {
			remote.note(st.q, err)
			st.reader.Pause()
			if partition.Downloaded(err) == nil { // nothing is ready while the bucket fails
				st.answerDrains()
			}
			st.q.v.awaitRemote(st.ctx, err, st.grown)
			continue
		}
		if err == nil && waits {
			err = st.sleep(atEnd)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// watchPartitions makes the streamer read all partitions that the topic has now.
func (st *streamer) watchPartitions() {
	t := st.q.Topic()
	st.reader.Grow(t)
	for i := len(st.unwatch); i < len(t.Shards); i++ {
		st.unwatch = append(st.unwatch, st.q.v.store.NotifyGrowth(t.Shards[i], st.grown))
	}
}

// deliver hands up to n messages to the sink, and returns how many it took.
func (st *streamer) deliver(n int, nth func(int) Delivery) int {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.ctx.Err() != nil || len(st.rewinds) > 0 {
		return 0
	}
	st.deliveries = st.deliveries[:0]
	for i := range st.sink.Reserve(n) {
		st.deliveries = append(st.deliveries, nth(i))
	}
	if len(st.deliveries) == 0 {
		return 0
	}
	defer clear(st.deliveries)
	return st.sink.Deliver(st.deliveries)
}

// sleep waits for credit, and at the end of the stream also for messages.
func (st *streamer) sleep(atEnd bool) error {
	st.reader.Pause()
	st.answerDrain()
	var grown <-chan struct{}
	if atEnd {
		grown = st.grown
	}
	for st.active = true; ; {
		if st.rest == nil && st.active {
			st.rest, st.active = st.q.v.after(streamRest), false
		}
		select {
		case <-st.ctx.Done():
			return nil
		case <-st.woken:
			_, err := st.q.v.store.Live(st.q.t.Shards[0])
			return err
		case <-grown:
			return nil
		case st.drained = <-st.drains:
			return nil
		case <-st.rest:
			st.rest = nil
			if !st.active {
				st.reader.Rest()
				st.deliveries = nil
			}
		}
	}
}
