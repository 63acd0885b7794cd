package queue

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// locksMax bounds the messages that a share session has acquired and not acknowledged.
const locksMax = 20_000

// ShareFetch holds the limits and timeouts of one fetch.
type ShareFetch struct {
	Records, Bytes int           // upper limits; the first record may exceed Bytes
	Wait           time.Duration // how long to wait for the first record
	Lock           time.Duration // unacknowledged records are requeued after this time
	// DeliveryLimit is how often a share delivers a record. A queue has its own limit instead.
	DeliveryLimit int
	// LocksMax bounds the records of a partition that the group holds at this node; 0: no bound.
	LocksMax int
}

// Acquired are messages of one partition that a fetch has acquired.
type Acquired struct {
	Topic     *topic.Topic
	Partition int32
	Batches   []byte          // record batches with exactly these messages, at their offsets
	Ranges    []AcquiredRange // ascending
	Err       error           // the messages are locked, but could not be encoded

	encoder *batchEncoder // owns the memory of Batches
}

// Free lets another fetch use the memory of Batches. A caller need not call it.
func (a *Acquired) Free() {
	if e := a.encoder; e != nil && e.builder.Cap()+cap(e.batches) <= 4*readBytes {
		batchEncoders.Put(e)
	}
	a.Batches, a.encoder = nil, nil
}

// AcquiredRange are consecutive offsets with the same delivery count, which is 1 at first.
type AcquiredRange struct {
	First, Last int64
	Deliveries  int
}

// shareFetch is a fetch in progress. Records and Bytes are its remaining credit. ShareSession.mu
// guards it.
type shareFetch struct {
	ShareFetch
	acquired []Acquired
	count    int                    // of the records in acquired
	most     int                    // record limit of the response; see responseMax
	served   map[sharePartition]int // the index in acquired
	hasNew   bool                   // the response has more than redeliveries
	reserved int                    // credit reserved by takes in progress
	starved  []*shareSink           // sinks to wake when reserved credit is released
	ending   bool                   // no further take gets credit
	over     bool                   // no further delivery is accepted
	changed  chan struct{}          // capacity 1
}

func (f *shareFetch) signal() {
	notify(f.changed)
}

// accepts reports whether the response can continue with an offset. Clients need ascending offsets.
func (f *shareFetch) accepts(p sharePartition, offset int64) bool {
	i, isServed := f.served[p]
	return !isServed || f.acquired[i].Err == nil && offset > f.acquired[i].Ranges[len(f.acquired[i].Ranges)-1].Last
}

func (f *shareFetch) end() {
	f.ending = true
	f.signal()
}

// Fetch acquires messages. It returns when it has some, or after the wait, or when ctx ends.
func (s *ShareSession) Fetch(ctx context.Context, terms ShareFetch) []Acquired {
	f := &shareFetch{ShareFetch: terms, most: math.MaxInt, served: map[sharePartition]int{}, changed: make(chan struct{}, 1)}
	s.deliveryLimit.Store(int64(terms.DeliveryLimit))
	s.mu.Lock()
	if s.fetch != nil {
		s.fetch.end()
	}
	s.fetch, f.Records, f.ending = f, min(f.Records, locksMax-s.locked), s.closed
	s.mu.Unlock()
	for _, c := range s.consumers() {
		c.spent.Store(false)
		if !s.collect(ctx, c, f) {
			c.Wake()
		}
	}
	hasMessages := func() bool { return len(f.acquired) > 0 || f.ending }
	if !s.holds(hasMessages) {
		s.await(ctx, f, s.v.after(max(f.Wait, fetchWaitMin)), hasMessages)
	}
	// A take has either requeued messages or new ones. If a response ended with its first take, one
	// job that keeps failing would stop all others. On a single node, collect has filled it.
	isFilled := func() bool { return f.count == 0 || f.hasNew || f.ending || f.Records <= 0 }
	if s.v.clustered && !s.holds(isFilled) {
		s.await(ctx, f, s.v.after(fetchWaitMin), isFilled)
	}
	s.holds(func() bool { f.end(); return true })
	s.await(ctx, f, nil, func() bool { return f.reserved == 0 || s.closed })
	s.mu.Lock()
	defer s.mu.Unlock()
	f.over = true
	if s.fetch == f {
		s.fetch = nil
	}
	return f.acquired
}

// fetchWaitMin is a fetch's minimum wait, which gives the dispatchers time to notice its credit.
const fetchWaitMin = 10 * time.Millisecond

// collect dispatches on the caller's goroutine while that adds messages, to fill one response from
// many partitions. It reports whether the fetch has messages. In a cluster it does nothing, because
// a take blocks while there is no quorum.
func (s *ShareSession) collect(ctx context.Context, c *Consumer, f *shareFetch) bool {
	had := 0
	for gains := !s.v.clustered; gains; {
		_, err := withMemory(ctx, s.v, c.q.dispatch)
		gains = s.holds(func() bool {
			more := f.count > had
			had = f.count
			return more && err == nil && !f.ending && f.Records > 0
		})
	}
	return had > 0
}

// holds evaluates a condition while holding the session's lock.
func (s *ShareSession) holds(condition func() bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return condition()
}

func (s *ShareSession) await(ctx context.Context, f *shareFetch, timeout <-chan time.Time, condition func() bool) {
	for !s.holds(condition) {
		select {
		case <-f.changed:
		case <-timeout:
			return
		case <-ctx.Done():
			return
		}
	}
}

// shareSink is a session's consumer of one queue. ShareSession.mu guards its fields.
type shareSink struct {
	s        *ShareSession
	consumer *Consumer
	ShareTopic
	cancelled atomic.Bool

	fetch      *shareFetch // the fetch whose credit the current take reserved
	recordSize int         // average size in the last delivery
	single     bool        // the last message had to be sent alone, so reserve only one
}

// serves reports whether the sink still consumes from the queue through which its group reads t.
func (k *shareSink) serves(t *topic.Topic) bool {
	from := k.consumer.q.t
	return !k.cancelled.Load() && isShare(from) != Competes(t, k.s.group) && !k.s.v.shares.isDeleted(from)
}

func (k *shareSink) Cancelled(string) { k.cancelled.Store(true) }

// wants returns how many messages of a partition the current take may give the sink. That is none
// while a requeued message no longer fits the response, because later ones would overtake it.
func (k *shareSink) wants(part int) int {
	next := k.lowestRequeued(part)
	k.s.mu.Lock()
	defer k.s.mu.Unlock()
	p := sharePartition{k.Topic.ID, int32(part)}
	if !k.Partitions[p.partition] || !k.fetch.accepts(p, next) {
		return 0
	}
	return k.s.lockCapacity(p, k.fetch.LocksMax)
}

func (k *shareSink) Reserve(n int) int {
	k.s.mu.Lock()
	defer k.s.mu.Unlock()
	f := k.s.fetch
	if f == nil || f.ending || k.Partitions == nil {
		return 0
	}
	if k.single {
		n = 1
	}
	n = max(min(n, min(f.Records, f.most-f.count)-f.reserved, max(f.Bytes/(k.recordSize+1), 1)), 0)
	if n == 0 && f.reserved > 0 {
		f.starved = append(f.starved, k)
	}
	k.fetch, f.reserved = f, f.reserved+n
	return n
}

func (k *shareSink) Release(n int) {
	k.s.mu.Lock()
	defer k.s.mu.Unlock()
	k.release(n)
}

func (k *shareSink) release(n int) {
	f := k.fetch
	f.reserved -= n
	for _, other := range f.starved {
		other.consumer.Wake()
	}
	f.starved = nil
	f.signal()
}

// Deliver locks as many messages as fit into the response.
func (k *shareSink) Deliver(ds []Delivery) int {
	s := k.s
	s.mu.Lock()
	defer s.mu.Unlock()
	f, offered := k.fetch, len(ds)
	defer k.release(offered)
	p := sharePartition{k.Topic.ID, ds[0].Partition}
	if f.over || s.closed || !f.accepts(p, ds[0].Offset) { // a lower offset may just have been requeued
		f.end()
		return 0
	}
	a := Acquired{Topic: k.Topic, Partition: p.partition}
	at, isServed := f.served[p]
	if isServed {
		a = f.acquired[at]
	} else {
		at, a.encoder = len(f.acquired), batchEncoders.Get().(*batchEncoder)
		a.Batches = a.encoder.batches[:0]
	}
	k.single = f.responseMax(&ds[0], offered) == 1
	before := len(a.Batches)
	ds, most := f.admit(ds[:min(offered, s.lockCapacity(p, f.LocksMax))])
	ds, a.Batches, a.Err = a.encoder.encode(a.Batches, ds, before+f.Bytes, f.count == 0, k.Topic.LogAppendTime())
	if len(ds) == 0 {
		if !isServed {
			a.Free()
		}
		f.end()
		return 0
	}
	f.count, f.most = f.count+len(ds), most
	until := s.v.now().Add(f.Lock).UnixMilli()
	s.setLocks(p, s.locks[p].with(ds, until))
	s.earliest = min(s.earliest, until)
	for i := range ds {
		a.Ranges = appendAcquired(a.Ranges, &ds[i])
	}
	if !isServed {
		f.acquired, f.served[p] = append(f.acquired, a), at
	}
	f.acquired[at], f.hasNew = a, f.hasNew || ds[len(ds)-1].Acquired == 0
	size := len(a.Batches) - before
	f.Records, f.Bytes, k.recordSize = f.Records-len(ds), f.Bytes-size, size/len(ds)
	// Clients reorder a response's partitions, which hold the priorities.
	f.ending = f.ending || f.Bytes <= 0 || f.count >= f.most || len(ds) < offered || k.Topic.Priorities != nil && f.hasNew
	return len(ds)
}

func appendAcquired(ranges []AcquiredRange, d *Delivery) []AcquiredRange {
	deliveries := int(d.Acquired) + 1
	if d.Redelivered {
		deliveries = max(deliveries, 2) // a crash may have lost the first delivery's claim
	}
	if last := len(ranges) - 1; last >= 0 && ranges[last].Last+1 == d.Offset && ranges[last].Deliveries == deliveries {
		ranges[last].Last++
		return ranges
	}
	return append(ranges, AcquiredRange{d.Offset, d.Offset, deliveries})
}

// batchEncoder turns deliveries into record batches.
type batchEncoder struct {
	builder *record.Builder
	batches []byte
}

var batchEncoders = sync.Pool{New: func() any { return &batchEncoder{builder: record.NewBuilder()} }}

// encode appends as many messages to batches as fit into the byte limit, and returns them. With
// atLeastOne the first may be larger. With appendTime each batch has one timestamp, because clients
// then give it to all its records.
func (e *batchEncoder) encode(batches []byte, ds []Delivery, bytes int, atLeastOne, appendTime bool) (encoded []Delivery, _ []byte, err error) {
	b := e.builder
	var headers []record.RecordHeader
	n := 0
	for full := false; n < len(ds) && !full && err == nil; {
		begin, first := n, &ds[n]
		b.Reset()
		b.SetBaseOffset(first.Offset)
		b.SetLogAppendTime(appendTime)
		for ; n < len(ds); n++ {
			d, before := &ds[n], b.Mark()
			if d.Offset-first.Offset > math.MaxInt32 || appendTime && d.Timestamp != first.Timestamp {
				break
			}
			headers = d.Record.AppendHeaders(headers[:0])
			b.AppendAt(int32(d.Offset-first.Offset), d.Timestamp, d.Record.Key, d.Record.Value, headers)
			if full = len(batches)+b.Size() > bytes && (n > 0 || !atLeastOne); full {
				b.Rewind(before)
				break
			}
		}
		if n > begin {
			batches, err = b.AppendTo(batches)
		}
	}
	e.batches = batches
	return ds[:n], batches, err
}

// narrow limits a take from a partition to the grants that want its messages, and reports whether
// to continue. Only share consumers choose partitions. The caller holds the taking lock.
func (q *Queue) narrow(d *demand, part int) bool {
	if d.want == 0 {
		return true
	}
	want := 0
	for i := range q.taker.grants {
		g := &q.taker.grants[i]
		n := g.n
		if g.c != nil && g.c.sub.wants != nil {
			n = min(n, g.c.sub.wants(part))
		}
		g.skips, want = n == 0, want+n
	}
	d.want = min(d.want, want)
	return want > 0
}

// lowestRequeued returns a partition's first requeued offset, or maxOffset.
func (k *shareSink) lowestRequeued(part int) int64 {
	q := k.consumer.q // a sink gets no credit before it has its consumer
	q.mu.Lock()
	defer q.mu.Unlock()
	if set := q.requeued[part]; !set.isEmpty() {
		return set.heap[0].spans[0].First
	}
	return maxOffset
}

// isPartial reports whether a consumer may leave out partitions. A node with only such consumers
// takes no turns, because the other nodes would wait for messages that it does not take.
func (c *Consumer) isPartial() bool { return c.sub.wants != nil && len(c.q.Topic().Shards) > 1 }
