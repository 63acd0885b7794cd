package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/internal/client"
)

var crashPlan = workPlan{
	topic: crashEvents, group: crashGroup, partitions: 3, idle: 20 * time.Millisecond, session: 1500 * time.Millisecond,
	topicIsQueue: true,
	size:         func(r *rand.Rand) int { return r.IntN(1500) },
	// Mostly there is no gap, so that at any moment something has just been confirmed.
	gap: func(r *rand.Rand) time.Duration { return time.Duration(max(r.IntN(100)-80, 0)) * time.Millisecond },
}

// newVisit begins a visit to the broker's present life. The caller connects afterwards.
func (w *crashWorld) newVisit(ctx context.Context) *visit {
	life := w.ledger.life()
	return &visit{ctx: ctx, node: fmt.Sprint("life ", life), dialled: time.Now(), life: life}
}

// visits makes connections that each belong to one life of the broker.
func (w *crashWorld) visits(ctx context.Context, _ *rand.Rand, f func(v *visit)) {
	for ctx.Err() == nil {
		v := w.newVisit(ctx)
		conn, err := client.ConnectAMQP(w.b.AMQP)
		if err != nil {
			w.pause(ctx, 10*time.Millisecond)
			continue
		}
		if w.ledger.life() == v.life {
			v.conn = conn
			f(v)
		}
		conn.Close() // it may be broken
	}
}

func (w *crashWorld) kafkaClient(opts ...kgo.Opt) (*kgo.Client, error) {
	return client.NewKafka(w.b, opts...)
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
			w.ledger.seen(recordAt{rec.Topic, rec.Partition, rec.Offset}, valueOf(rec.Value), "the reader", false)
		})
	}
}
