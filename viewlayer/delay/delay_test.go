package delay

import (
	"context"
	"encoding/binary"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// stand is a scheduler with a manual clock, and the delayed fanout "later" with one queue.
type stand struct {
	*Scheduler
	t       testing.TB
	log     logstore.Options
	now     atomic.Int64 // Unix milliseconds
	ids     atomic.Uint64
	queue   *topic.Topic
	padding int     // leading zeros of each body
	due     []int64 // by the number of a message, which is its body
}

func newStand(t testing.TB) *stand {
	return newStandOn(t, logstore.Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 1 << 20})
}

func newStandOn(t testing.TB, log logstore.Options) *stand {
	s := &stand{t: t, log: log}
	s.now.Store(1_800_000_000_000)
	s.start()
	t.Cleanup(func() { s.must(s.store.Close()) })
	var b message.TableBuilder
	b.Text("x-delayed-type", "fanout")
	args, err := b.Table()
	s.must(err)
	s.must(s.opts.Router.Declare(t.Context(), exchange.Declaration{
		Namespace: "/", Name: "later", Type: exchange.Delayed, Durable: true, Arguments: args,
	}))
	s.queue = s.bind("q")
	return s
}

func (s *stand) must(err error) {
	if err != nil {
		s.t.Helper()
		s.t.Fatal(err)
	}
}

func (s *stand) start() {
	store, err := logstore.Open(s.log)
	s.must(err)
	now := func() time.Time { return time.UnixMilli(s.now.Load()) }
	newID := func() (id topic.ID) {
		binary.BigEndian.PutUint64(id[:], s.ids.Add(1))
		return id
	}
	topics := topic.Open(topic.Options{Store: store, Now: now, NewID: newID})
	router, err := exchange.Open(s.t.Context(), exchange.Options{Topics: topics, NewID: newID})
	s.must(err)
	s.Scheduler = NewScheduler(Options{Topics: topics, Router: router, Now: now, After: time.After, Logger: seed.Logger(s.t.Errorf)})
}

func (s *stand) bind(name string) *topic.Topic {
	q, err := s.opts.Topics.Create(s.t.Context(), topic.Spec{Namespace: "/", Name: name, Partitions: 1, Durable: true})
	s.must(err)
	s.must(s.opts.Router.Bind(s.t.Context(), exchange.Binding{Namespace: "/", Source: "later", Destination: name}))
	return q
}

// publish stores n messages in one transaction.
func (s *stand) publish(n int, delay func() int64) {
	var g publish.WriteBatch
	var to exchange.Route
	var b message.TableBuilder
	for range n {
		ms := delay()
		b.Reset()
		b.Int64(message.HeaderDelay, ms)
		headers, err := b.Table()
		s.must(err)
		s.must(s.opts.Router.Route("/", &message.Published{
			Exchange: []byte("later"), Body: fmt.Appendf(nil, "%0*d", s.padding, len(s.due)),
			Properties: headers.AppendTo(binary.BigEndian.AppendUint16(nil, message.FlagHeaders)),
		}, &to))
		s.must(g.Add(to.Queues, &to.Message, s.now.Load()))
		s.due = append(s.due, s.now.Load()+ms)
	}
	s.must(g.Commit(s.t.Context(), s.store, logstore.Txn{}))
}

func (s *stand) releaseAfter(ms int64) {
	s.now.Add(ms)
	s.must(s.Release(s.t.Context()))
}

// check holds the queue to the package's promises. The scheduler must have caught up.
func (s *stand) check() {
	s.t.Helper()
	chunk, err := s.store.Read(s.queue.Shards[0], 0, 1<<30, nil)
	s.must(err)
	arrived := make([]bool, len(s.due))
	for _, batch := range chunk.Batches {
		for it := batch.Iter(nil); it.Next(); {
			n, err := strconv.Atoi(string(it.Record().Value))
			s.must(err)
			if arrived[n] || it.Timestamp() <= s.due[n] {
				s.t.Fatalf("message %d, due at %d, arrived at %d; again: %v", n, s.due[n], it.Timestamp(), arrived[n])
			}
			arrived[n] = true
			for earlier := range n {
				if !arrived[earlier] && s.due[earlier] <= s.due[n] {
					s.t.Fatalf("message %d overtook message %d", n, earlier)
				}
			}
		}
	}
	for n, due := range s.due {
		if !arrived[n] && due+tickMillis <= s.now.Load() {
			s.t.Fatalf("message %d, due at %d, is missing at %d", n, due, s.now.Load())
		}
	}
	if got, want := s.Stats().Waiting, int64(len(s.due))-chunk.Next; got != want {
		s.t.Fatalf("%d messages wait, want %d", got, want)
	}
}

// race lets two schedulers make one small step each.
func (s *stand) race(limit int) {
	inbox, _ := s.opts.Router.DelayInbox()
	var both sync.WaitGroup
	for range 2 {
		both.Go(func() {
			st := newStep(NewScheduler(s.opts), limit)
			if err := st.run(s.t.Context(), inbox); err != nil && !st.isOvertaken(err) {
				s.t.Error(err)
			}
		})
	}
	both.Wait()
}

func TestTwoSchedulersReleaseEachMessageOnceAndOnTime(t *testing.T) {
	for _, bits := range []int{8, 14, 22, 38} {
		t.Run(fmt.Sprint(bits, " bits"), func(t *testing.T) {
			t.Parallel()
			s, r := newStand(t), seed.Rand(t)
			span := func() int64 { return 1 + r.Int64N(1<<(bits-r.IntN(8))) }
			for range 400 {
				switch n := r.IntN(100); {
				case n < 20:
					s.publish(1+r.IntN(20), span)
				case n < 50:
					s.now.Add(span() / 4)
				case n < 94:
					s.race(1 + r.IntN(20))
				case n < 96:
					s.must(s.store.Close())
					s.start()
				default:
					s.releaseAfter(0)
					s.check()
				}
			}
			s.releaseAfter(message.TTLMax)
			s.check()
			if b, err := nextBucket(s.store, 0); err != nil || b.start != never {
				t.Errorf("bucket %v is left (%v)", b, err)
			}
		})
	}
}

func TestAClockThatWasAheadReleasesNothingEarly(t *testing.T) {
	s, second := newStand(t), func() int64 { return 1000 }
	s.publish(1, second)
	s.releaseAfter(3_600_000)
	s.now.Add(-3_500_000)
	s.publish(1, second)
	for range 5 {
		s.releaseAfter(300)
		s.check()
	}
}

func TestMessagesThatExceedATransactionAreReleasedInSeveral(t *testing.T) {
	s := newStand(t)
	for i := range 70 {
		s.bind(fmt.Sprint("more", i))
	}
	// A topic of two partitions changes the set of shards with each message.
	_, err := s.opts.Topics.Create(t.Context(), topic.Spec{Namespace: "/", Name: "two", Partitions: 2})
	s.must(err)
	s.must(s.opts.Router.Bind(t.Context(), exchange.Binding{Namespace: "/", Source: "later", Destination: "two"}))
	s.padding = 4 << 10 // large enough for a batch of its own, with an append for each queue
	s.publish(500, func() int64 { return 1 })
	s.releaseAfter(20)
	s.check()
	if c, _ := readClock(s.store); c.steps < 2 {
		t.Errorf("%d step was enough", c.steps)
	}
}

func TestAMessageIsRoutedWhenItIsDue(t *testing.T) {
	s := newStand(t)
	s.publish(1, func() int64 { return 1000 })
	s.publish(1, func() int64 { return 2000 })
	s.queue = s.bind("bound after the publish")
	s.releaseAfter(1500)
	s.check()
	s.must(s.opts.Router.Delete(t.Context(), "/", "later", false))
	s.releaseAfter(1500)
	if got, want := s.Stats(), (Stats{Released: 1, Dropped: 1}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// BenchmarkDelay measures 10,000 messages of 100 bytes from their publish to their queue.
func BenchmarkDelay(b *testing.B) {
	s := newStandOn(b, logstore.Options{Dir: b.TempDir()})
	s.padding = 100
	for b.Loop() {
		s.publish(10_000, func() int64 { return 1 + int64(len(s.due)) })
		s.releaseAfter(1000)
		s.due = s.due[:0]
	}
}

func TestAwaitEndsWhenAMessageArrives(t *testing.T) {
	s := newStand(t)
	s.opts.After = func(time.Duration) <-chan time.Time {
		s.publish(1, func() int64 { return 1 })
		return nil
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	s.Await(ctx)
	s.must(ctx.Err())
}

func heapBytes() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// growWriteBuffers gives each write buffer of the store more room than a round of messages needs.
// The buffers take turns, so timing would otherwise decide in which round the last one grows.
func (s *stand) growWriteBuffers() {
	value := make([]byte, 1<<20)
	for range 20 {
		var g publish.WriteBatch
		g.AddRecord(s.queue, s.queue.Shards[0], s.now.Load(), nil, value, nil)
		s.must(g.Commit(s.t.Context(), s.store, logstore.Txn{}))
	}
}

func TestAMillionWaitingMessagesCostNoMemory(t *testing.T) {
	const round = 10_000
	rounds := 10
	if seed.Soaking() {
		rounds = 100
	}
	s, r := newStandOn(t, logstore.Options{Dir: t.TempDir(), SegmentBytes: 4 << 20}), seed.Rand(t)
	s.growWriteBuffers()
	var heaps []int64
	for range rounds {
		s.publish(round, func() int64 { return 60_000 + r.Int64N(86_400_000) })
		s.releaseAfter(10)
		s.due, heaps = nil, append(heaps, heapBytes())
	}
	// The least of three leaves out the buffers of the store's background work.
	grown := slices.Min(heaps[rounds-3:]) - slices.Min(heaps[:3])
	t.Logf("the heap grew by %d bytes for %d messages", grown, rounds*round)
	if waiting := s.Stats().Waiting; grown > 4*waiting || waiting != int64(rounds*round) {
		t.Errorf("%d waiting messages take %d bytes", waiting, grown)
	}
	s.releaseAfter(2 * 86_400_000)
	if got, want := s.Stats(), (Stats{Released: int64(rounds * round)}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestMessagesWaitInOrderForTheEndOfAnImport(t *testing.T) {
	s, r := newStand(t), seed.Rand(t)
	importing := func(name string) *topic.Topic {
		spec := topic.Spec{Namespace: "/", Name: name, Partitions: 1, AckPolicy: topic.Retain, Durable: true}
		created, err := s.opts.Topics.Create(t.Context(), spec)
		s.must(err)
		s.must(s.opts.Router.Bind(t.Context(), exchange.Binding{Namespace: "/", Source: "later", Destination: name}))
		s.must(s.opts.Topics.BeginImport(t.Context(), created, "a"))
		created, err = s.opts.Topics.Current(created)
		s.must(err)
		return created
	}
	finished, deleted := importing("finished"), importing("deleted")
	const n = 100
	s.publish(n, func() int64 { return 1 + r.Int64N(3000) })
	for range 5 {
		s.releaseAfter(1000)
	}
	listed := 0
	s.must(EachWaiting(s.opts.Topics, 0, func(*Waiting) bool { listed++; return true }))
	closed, _ := s.store.Next(finished.Shards[0])
	open, _ := s.store.Next(s.queue.Shards[0])
	if f := s.Stats(); closed != 0 || open != n || f.Waiting != 2*n || listed != 2*n || f.Dropped != 0 {
		t.Fatalf("the closed topic has %d messages and the queue %d; %d are listed; %+v", closed, open, listed, f)
	}
	s.must(s.opts.Topics.EndImport(t.Context(), finished))
	s.must(s.opts.Topics.Delete(t.Context(), deleted))
	s.race(7)
	s.releaseAfter(tickMillis)
	s.queue = finished
	if s.check(); s.store.Count(heldPrefix) != 0 {
		t.Error("a shard of held records is left")
	}
}

func TestASchedulerIsBehindUntilItHasReleasedWhatWasDue(t *testing.T) {
	s := newStand(t)
	deadline := s.now.Load() + 2000
	s.publish(1, func() int64 { return 1000 })
	s.publish(1, func() int64 { return 3_600_000 })
	for _, ms := range []int64{0, 5000} { // in the inbox, and then in a bucket
		if !s.IsBehind(deadline) {
			t.Errorf("it is not behind before the release after %d ms", ms)
		}
		s.releaseAfter(ms)
	}
	if s.IsBehind(deadline) {
		t.Error("it is behind for a later message")
	}
}
