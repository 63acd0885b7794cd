package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/epoch"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	argStreamOffset = "x-stream-offset"
	// holdTime is how long a link holds several messages that its target refuses. It then requeues
	// them for the queue's other consumers, and retries with a single message.
	holdTime = 2 * time.Second
	// emptyLook is how long a shovel that is limited to the queue's length waits before it checks
	// whether other consumers have taken the remaining messages.
	emptyLook = 500 * time.Millisecond
)

// readsAsStream reports whether a link reads a topic by position, without consuming its messages.
func readsAsStream(q *queue.Queue, consumerArguments message.Table) bool {
	t := q.Topic()
	return q.Streams(consumerArguments) || !t.IsQueue() && t.AckPolicy == topic.Retain
}

func positionName(t *topic.Topic, consumerArguments message.Table) string {
	return digest(t.ID[:], startIn(consumerArguments))
}

// startIn returns the start argument, or nil for the default. It is the only argument whose change
// resets a link's position.
func startIn(consumerArguments message.Table) []byte {
	start, isGiven := consumerArguments.Get(argStreamOffset)
	if word, _ := start.Text(); !isGiven || string(word) == "next" {
		return nil
	}
	return withStart(message.Table{}, func(b *message.TableBuilder) { b.Value(argStreamOffset, start) }).Bytes()
}

func (s *local) carry(ctx context.Context, a *attempt, name string) error {
	q, err := s.Queues.Find(s.at.vhost, name, "")
	if err != nil {
		return err
	}
	arguments, isStream := a.from.consumerArguments, readsAsStream(q, a.from.consumerArguments)
	needs := q.RightsToConsume(arguments)
	if isStream && a.kind != Shovel {
		return fmt.Errorf("'%s' is a stream or a topic, which only a shovel can read from", name)
	}
	if isStream {
		at := a.at
		if in := positionName(q.Topic(), arguments); at.In != in {
			at.In, at.Offsets = in, s.beginning(q.Topic().Grown(), arguments)
			if name := a.sourceName(); a.at.Stream == name || a.at.In == name { // all messages in a recreated stream are newer than the link
				clear(at.Offsets)
			}
		}
		s.warnIfOvertaken(a, q.Topic().Grown(), at.Offsets)
		arguments = withOffsets(arguments, at.Offsets)
		needs, a.at, a.isStream, a.keepsUnroutable = q.RightsToConsume(arguments), at, true, false
	} else {
		a.at.In, a.at.Offsets = a.sourceName(), nil
	}
	if a.source == nil || a.source.ID != q.Topic().ID { // a federated queue calls this repeatedly
		if err := a.require(func() error { return s.principal.Allow(needs, access.Topic(q.Topic())) }); err != nil {
			return err
		}
	}
	length := q.Ready
	if isStream {
		length = func() (int64, error) { return q.MessagesFrom(a.at.Offsets) }
	}
	if err := a.begin(ctx, length); err != nil {
		return err
	}

	holder := "link " + a.Name + " " + a.ID
	in := &inbox{a: a, arrived: make(chan struct{}, 1), origin: message.Origin{Topic: name}}
	h := s.Queues.NewHolder(holder, func(*queue.Queue, *queue.Consumer) { in.fail(errAgain) })
	a.source = q.Topic()
	if !isStream {
		a.holder = h
	}
	if a.at.Of != "" {
		in.left = new(a.at.Left)
	}
	c, err := q.Consume(ctx, queue.Subscription{Holder: h, Arguments: arguments, Sink: in})
	if err == nil && !isStream {
		err = a.awaitTurn(ctx, q, c, holder)
	}
	if err == nil {
		serving, stop := context.WithCancel(ctx)
		if a.kind == Shovel && !isStream { // a federated queue's consumer is meant to have a low priority
			a.beside(serving, func(ctx context.Context) error { return a.watchLine(ctx, c) })
		}
		a.noteReady()
		err = in.serve(ctx, q, c)
		stop()
	}
	// If the commit fails now, the sweep finishes the job.
	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopGrace)
	defer cancel()
	if c != nil {
		_ = c.CancelBeforeClose(closing)
	}
	_ = h.Close(closing, queue.Undelivered)
	return err
}

// watchLine records whether the consumer is on standby. The consumer stays subscribed, so that it
// keeps its place among the waiting consumers.
func (a *attempt) watchLine(ctx context.Context, c *queue.Consumer) error {
	defer a.noteStandby(false)
	for isOn := true; isOn; isOn = a.awaitLook(ctx) {
		a.noteStandby(c.Describe().Waiting)
	}
	return nil
}

// awaitTurn waits until this consumer, which has no credit yet, is the only one of its link that
// takes messages. A former leader may not know yet that it was replaced, and two consumers at once
// would reorder the messages.
func (a *attempt) awaitTurn(ctx context.Context, q *queue.Queue, c *queue.Consumer, holder string) error {
	isShovel := a.kind == Shovel // the links of an upstream have no progress of their own
	for began := time.Now(); isShovel && a.at.Consumer != nil; tick.Sleep(ctx, 4*retryMin) {
		if _, isThere := a.b.Store.Get(string(a.at.Consumer)); !isThere {
			break
		}
		if ctx.Err() != nil || time.Since(began) > stuckTime {
			return cmp.Or(ctx.Err(), errors.New("a former leader still runs the link"))
		}
	}
	if a.b.Store.IsFollowing() {
		if err := awaitReturns(ctx, q, holder); err != nil {
			return err
		}
	}
	a.at.Consumer = []byte(c.Key())
	return a.save(ctx) // if two attempts have waited, this write stops one of them
}

// awaitReturns waits until the messages that a former leader's link holds are requeued, because
// later messages would overtake them.
func awaitReturns(ctx context.Context, q *queue.Queue, holder string) error {
	for began := time.Now(); ; tick.Sleep(ctx, 4*retryMin) {
		u, err := q.Unsettled(ctx)
		i := slices.IndexFunc(u.Held, func(h queue.Holding) bool { return h.Holder == holder })
		switch {
		case err != nil || ctx.Err() != nil:
			return cmp.Or(err, ctx.Err())
		case i < 0: // checking makes this node read the messages that other nodes have requeued
			return q.Peek(ctx, queue.Position{Partition: queue.AllPartitions, Offset: math.MaxInt64 / 2}, func(*queue.Delivery) bool { return false })
		case time.Since(began) > stuckTime:
			return fmt.Errorf("node %s still holds messages of the link", u.Held[i].Node)
		}
	}
}

// beginning resolves a new link's start position, if that depends on the current time. A stream
// starts at its end, as in RabbitMQ. A Kafka or MQTT topic starts at its first record, as for any
// AMQP consumer.
func (s *local) beginning(t *topic.Topic, consumerArguments message.Table) []int64 {
	start, isGiven := consumerArguments.Get(argStreamOffset)
	word, _ := start.Text()
	offsets := make([]int64, len(t.Shards))
	for i, sh := range t.Shards {
		_, next, _ := s.Store.Bounds(sh) // the consumer reports a deleted topic
		switch offset, isOffset := start.Int(); {
		case isOffset:
			offsets[i] = min(max(offset, 0), next)
		case string(word) == "next", !isGiven && t.IsDeclared():
			offsets[i] = next
		case string(word) == "last":
			if gap, found := epoch.GapAt(s.Store, sh, next); found {
				next = gap.From
			}
			offsets[i] = max(next-1, 0)
		case isGiven:
			offsets[i] = -1
		}
	}
	return offsets
}

func (s *local) warnIfOvertaken(a *attempt, t *topic.Topic, offsets []int64) {
	for i, sh := range t.Shards[:min(len(offsets), len(t.Shards))] {
		if first, _, _ := s.Store.Bounds(sh); offsets[i] > 0 && offsets[i]+epoch.Skipped(s.Store, sh, offsets[i], first) < first {
			s.Log.Warnf("%s skips to offset %d of partition %d: retention deleted the unread records from offset %d", a.link, first, i, offsets[i])
		}
	}
}

// withStart replaces x-stream-offset with the value that write adds.
func withStart(arguments message.Table, write func(*message.TableBuilder)) message.Table {
	var b message.TableBuilder
	for it := arguments.Fields(); it.Next(); {
		if f := it.Field(); string(f.Name) != argStreamOffset {
			b.Value(string(f.Name), f.Value)
		}
	}
	write(&b)
	t, _ := b.Table() // a parameter is far below the size limit of a table
	return t
}

// withOffsets sets each partition's start offset. An offset of -1 keeps the start from the
// arguments.
func withOffsets(arguments message.Table, offsets []int64) message.Table {
	given, _ := arguments.Get(argStreamOffset)
	return withStart(arguments, func(b *message.TableBuilder) {
		b.OpenTable(argStreamOffset)
		for i, offset := range offsets {
			start := given
			if table, is := given.Table(); is {
				start, _ = table.Get(strconv.Itoa(i))
			}
			if offset >= 0 {
				b.Int64(strconv.Itoa(i), offset)
			} else if !start.IsZero() {
				b.Value(strconv.Itoa(i), start)
			}
		}
		b.Close()
	})
}

// inbox is the queue.Sink of a link. It collects the next batch while the last one is stored.
type inbox struct {
	a       *attempt
	arrived chan struct{}
	origin  message.Origin

	mu        sync.Mutex
	converter message.Converter
	held      []*heldMessage
	arena     *arena // holds the bytes of held; nil before a batch's first delivery
	bytes     int    // total size of the messages
	reserved  int    // credit reserved by a claim in progress
	window    int    // message limit; 0 until the link's turn, and grows as the target accepts messages
	left      *int64 // messages left until the link's limit; nil if there is no limit
	err       error
}

// Reserve implements queue.Sink.
func (in *inbox) Reserve(n int) int {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.err != nil || in.bytes >= in.a.share()/2 {
		return 0
	}
	n = max(min(n, in.window-len(in.held)-in.reserved), 0)
	if in.left != nil {
		n = int(max(min(int64(n), *in.left-int64(in.reserved)), 0))
	}
	in.reserved += n
	return n
}

// Release implements queue.Sink.
func (in *inbox) Release(n int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.reserved -= n
}

// Deliver implements queue.Sink. It copies the messages into the batch's arena.
func (in *inbox) Deliver(ds []queue.Delivery) int {
	in.mu.Lock()
	defer in.mu.Unlock()
	const overhead = 64 // approximate size that the conversion adds to a record
	size := 0
	for i := range ds {
		size += ds[i].Record.CopyLen() + overhead
	}
	if in.arena == nil {
		in.arena = newArena(in.a.share() / 2)
	}
	in.arena.reserve(size)
	own, held := in.arena.clone, make([]heldMessage, len(ds))
	for i := range ds {
		d, p := &ds[i], &held[i]
		origin := d.Origin(in.origin)
		origin.Acquired, origin.Failed = 0, 0 // the counters belong to the source queue
		m, err := in.converter.Again(d.Record, d.Timestamp, origin)
		in.err = cmp.Or(in.err, err)
		p.lease, p.partition, p.offset = d.Lease, int(d.Partition), d.Offset
		p.in = message.Published{
			Exchange: own(m.Exchange), RoutingKey: own(m.RoutingKey), Properties: own(m.Properties), Body: own(m.Body),
			Addressed: true, Tombstone: m.Tombstone,
		}
		if message.IsFromKafka(d.Record) { // the key keeps determining the partition
			p.in.Key, p.in.KeyChosen = own(d.Record.Key), true
		}
		in.held = append(in.held, p)
	}
	if len(ds) > 0 {
		ds[0].Queue.CountDeliveries(topic.Delivered, ds)
	}
	if in.left != nil {
		*in.left -= int64(len(ds))
	}
	in.bytes, in.reserved = in.bytes+size, in.reserved-len(ds)
	signal(in.arrived)
	return len(ds)
}

// Cancelled implements queue.Sink.
func (in *inbox) Cancelled(reason string) {
	in.fail(fmt.Errorf("the source has cancelled the consumer: %s", reason))
}

// Failed implements queue.FailingSink.
func (in *inbox) Failed(err error) { in.fail(err) }

func (in *inbox) fail(why error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.err = cmp.Or(in.err, why)
	signal(in.arrived)
}

// take empties the inbox, and lets it fill up to a window. The messages are valid until their
// arena is released.
func (in *inbox) take(window int) (held []*heldMessage, memory *arena, err error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.err != nil {
		return nil, nil, in.err
	}
	held, in.held, in.bytes, in.window = in.held, nil, 0, window
	memory, in.arena = in.arena, nil
	return held, memory, nil
}

func (in *inbox) serve(ctx context.Context, q *queue.Queue, c *queue.Consumer) error {
	a := in.a
	for window, isDrained := 0, false; ctx.Err() == nil; { // the second message is delivered only after the first is stored
		held, memory, err := in.take(window)
		if err != nil {
			return err
		}
		if len(held) > 0 {
			c.Wake()
			if err := in.storeAll(ctx, held, window > 0 && !a.isStream && !q.Topic().AutoDelete); err != nil {
				return err
			}
			window, isDrained = in.nextWindow(window, held), false
			memory.release()
			continue
		}
		if ready, _ := q.Ready(); isDrained && (a.isStream || ready == 0) {
			return errFinished
		}
		in.allow(max(window, 1))
		c.Wake()
		var look <-chan time.Time
		if a.limit == queueLength {
			look = time.After(emptyLook)
		}
		select {
		case <-ctx.Done():
		case <-in.arrived:
		case <-look:
			isDrained = c.Drain(ctx) == nil
		}
	}
	return nil
}

func (in *inbox) allow(window int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.window = window
}

// nextWindow grows the window, as long as messages of the recent size fit in the link's memory.
func (in *inbox) nextWindow(window int, last []*heldMessage) int {
	bytes := 0
	for _, p := range last {
		bytes += len(p.in.Body) + len(p.in.Properties)
	}
	return max(min(8*max(window, 1), in.a.window(), in.a.share()/2/(bytes/len(last)+1)), 1)
}

// storeAll stores messages, and retries while the target refuses them. If mayGiveBack is set, it
// ends the attempt after holdTime instead.
func (in *inbox) storeAll(ctx context.Context, held []*heldMessage, mayGiveBack bool) error {
	var since time.Time // when the link last made progress
	for wait := retryMin; len(held) > 0 && ctx.Err() == nil; {
		n, err := in.a.store(held)
		held = held[n:]
		if n > 0 {
			since, wait = time.Time{}, retryMin
		}
		if err == nil {
			continue
		}
		if since.IsZero() {
			since = time.Now()
		}
		if !errtype.Is[refusal](err) || mayGiveBack && time.Since(since) > holdTime {
			return err
		}
		tick.Sleep(ctx, wait)
		wait = min(2*wait, time.Second)
	}
	return nil
}
