package faults

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/internal/client"
)

var crashPlan = workPlan{
	topic: crashEvents, group: crashGroup, partitions: 3, idle: 20 * time.Millisecond, session: 1500 * time.Millisecond,
	size: func(r *rand.Rand) int { return r.IntN(1500) },
	// Mostly there is no gap, so that at any moment something has just been confirmed.
	gap: func(r *rand.Rand) time.Duration { return time.Duration(max(r.IntN(100)-80, 0)) * time.Millisecond },
}

// visits makes connections that each belong to one life of the broker.
func (w *crashWorld) visits(ctx context.Context, _ *rand.Rand, f func(v *visit)) {
	for ctx.Err() == nil {
		life := w.ledger.life()
		conn, err := client.ConnectAMQP(w.b.AMQP)
		if err != nil {
			w.pause(ctx, 10*time.Millisecond)
			continue
		}
		if w.ledger.life() == life {
			f(&visit{conn: conn, ctx: ctx, life: life})
		}
		conn.Close() // it may be broken
	}
}

func (w *crashWorld) kafkaClient(opts ...kgo.Opt) (*kgo.Client, error) {
	return client.NewKafka(w.b, opts...)
}

func (w *crashWorld) publishing(_ *visit, m queued)            { w.ledger.publishing(m) }
func (w *crashWorld) delivered(v *visit, m queued, again bool) { w.ledger.delivered(m, v.life, again) }
func (w *crashWorld) acking(_ *visit, ms []queued)             { w.ledger.acking(ms...) }
func (w *crashWorld) settled(v *visit, ms []queued)            { w.ledger.settled(ms, v.life) }
func (w *crashWorld) gaveBack(*visit, []queued)                {}
func (w *crashWorld) producing(id string)                      { w.ledger.publishing(queued{crashEvents, id}) }
func (w *crashWorld) grouped(at recordAt, v value)             { w.ledger.seen(at, v, true) }
func (w *crashWorld) committed(partition int32, offset int64)  { w.ledger.bookmarked(partition, offset) }

func (w *crashWorld) confirmed(_ *visit, m queued, is bool) {
	if is {
		w.ledger.confirmed(m)
	}
}

func (w *crashWorld) produced(id string, at recordAt, v value) {
	w.ledger.confirmed(queued{crashEvents, id})
	w.ledger.produced(at, v)
}

// reader reads every topic, those of the queues too, and the index topic.
func (w *crashWorld) reader() {
	topics := append([]string{client.ClaimsTopic}, crashTaken...)
	c, err := client.NewKafka(w.b, kgo.ConsumeTopics(topics...), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		w.t.Error(err)
		return
	}
	defer c.Close()
	for w.read.Err() == nil {
		c.PollFetches(w.read).EachRecord(func(rec *kgo.Record) {
			w.ledger.seen(recordAt{rec.Topic, rec.Partition, rec.Offset}, valueOf(rec.Value), false)
		})
	}
}
