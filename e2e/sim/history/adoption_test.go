package history

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// The fault "adopt" has a queue adopt a topic whose producer has come first, and may end the node
// in the middle. Nobody reads that queue until the history's end, so the order of its messages is
// known. It is no flow, and has an account of its own.

const (
	adoptedRecords = 40
	// neverDue is longer than any history and any wrong clock.
	neverDue = 365 * 24 * time.Hour
)

// adoption is one such queue. The body of a message is its index in records.
type adoption struct {
	queue   string
	records [adoptedRecords]adoptedRecord
	// mayBeUnsorted is set if a disk alarm has overlapped the adoption. The queue then gives up
	// sorting and raises a problem, because its consumers may be needed to free space.
	mayBeUnsorted atomic.Bool
}

type adoptedRecord struct {
	priority  int
	delay     time.Duration
	confirmed atomic.Bool // before the declaration
	taken     bool
}

func adopt(w *world, b *harness.Broker, hold time.Duration) {
	w.mu.Lock()
	a := &adoption{queue: fmt.Sprint("adopted-", len(w.adoptions))}
	w.adoptions = append(w.adoptions, a)
	w.mu.Unlock()
	_ = within(10*time.Second, func(ctx context.Context) error { return a.produce(w.operator(ctx)) }) // it may fail
	defer func(began time.Time) {
		w.mu.Lock()
		defer w.mu.Unlock()
		a.mayBeUnsorted.Store(anyOverlaps(w.alarms, began, time.Now()))
	}(time.Now())
	args := amqp.Table{"x-max-priority": 3}
	declare := func(v *visit, before func()) error {
		ch, err := v.channel()
		if err == nil {
			before()
			_, err = ch.QueueDeclare(a.queue, true, false, false, false, args)
		}
		return err
	}
	if end := []string{"kill", "power", ""}[rand.IntN(3)]; end != "" {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		sent, over := context.WithCancel(ctx)
		v := w.operator(ctx)
		v.node = b
		go func() { w.note("", "%s is declared: %v", a.queue, declare(v, over)) }()
		<-sent.Done()
		time.Sleep(rand.N(time.Duration(w.nodes) * 8 * time.Millisecond)) // about as long as it takes
		w.note("", "FAULT %s follows on %s", end, b.Name)
		faults[end].onNode(w, b, hold)
		cancel()
		time.Sleep(rand.N(5 * time.Second)) // the broker may finish by itself
	}
	w.await("stuck", w.script.longest()+patience, a.queue+" is declared", func() error {
		return within(10*time.Second, func(ctx context.Context) error { return declare(w.operator(ctx), func() {}) })
	})
}

func (a *adoption) produce(v *visit) error {
	var isOver atomic.Bool // a later answer may come after the declaration
	defer isOver.Store(true)
	delays := []time.Duration{0, 0, 0, neverDue}
	if !v.script.has("clock") { // a delay counts from the adoption, by the clock of its node
		delays = append(delays, 2*time.Second)
	}
	return v.withKafka(func(c *kgo.Client) error {
		for i := range a.records {
			r := &a.records[i]
			r.priority, r.delay = rand.IntN(4), delays[rand.IntN(len(delays))]
			c.Produce(v.ctx, &kgo.Record{Topic: a.queue, Value: fmt.Append(nil, i), Headers: []kgo.RecordHeader{
				{Key: "x-priority", Value: fmt.Append(nil, r.priority)}, {Key: "x-delay", Value: fmt.Append(nil, r.delay.Milliseconds())},
			}}, func(_ *kgo.Record, err error) { r.confirmed.Store(err == nil && !isOver.Load()) })
		}
		return c.Flush(v.ctx)
	}, kgo.AllowAutoTopicCreation())
}

// checkAdoption takes the queue's messages, when all faults are over.
func (w *world) checkAdoption(a *adoption) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	ch, err := w.operator(ctx).channel()
	w.must(err)
	var last *adoptedRecord
	w.await("lost", patience, a.queue+" has given all its messages", func() error {
		for {
			d, ok, err := ch.Get(a.queue, true)
			if w.must(err); !ok {
				return a.checkAllTaken()
			}
			i, err := strconv.Atoi(string(d.Body))
			w.must(err)
			r := &a.records[i]
			switch {
			case r.taken:
				w.wrong("twice", "%s has record %d twice", a.queue, i)
			case !r.confirmed.Load(): // it may have come during the adoption
			case a.mayBeUnsorted.Load():
			case r.delay == neverDue:
				w.wrong("early", "%s has ignored the delay of record %d", a.queue, i)
			case r.delay > 0: // it may come at any time
			case last != nil && r.priority > last.priority:
				w.wrong("order", "%s gives record %d with the priority %d after one with %d", a.queue, i, r.priority, last.priority)
			default:
				last = r
			}
			r.taken = true
			w.note("adopted", "%s: got %d", a.queue, i)
		}
	})
}

func (a *adoption) checkAllTaken() error {
	for i := range a.records {
		if r := &a.records[i]; r.confirmed.Load() && !r.taken && r.delay != neverDue {
			return fmt.Errorf("record %d is missing", i)
		}
	}
	return nil
}
