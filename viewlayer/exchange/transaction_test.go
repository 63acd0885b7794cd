package exchange

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// sink is a Kafka transaction in a topic that is routed by amq.topic.
type sink struct {
	*stand
	appender *publish.Appender
	topic    *topic.Topic
	batches  []record.Batch // that were acknowledged
	inRuns   bool
}

func newSink(s *stand) *sink {
	t, err := s.topics.Create(s.t.Context(), topic.Spec{
		Namespace: "/", Name: "results", Partitions: 1, Config: map[string]string{topic.ConfigRouteExchange: "amq.topic"},
	})
	s.must(err)
	reserve := func(int64) func() { return func() {} }
	return &sink{stand: s, topic: t, appender: &publish.Appender{Store: s.store, Router: s.Router, Now: time.Now, Reserve: reserve}}
}

// produce sends a batch whose keys are "paid" and "sent" in turn. They change with each record,
// or with each batch.
func (s *sink) produce(count, size int) error {
	b, value := record.NewBuilder(), make([]byte, size)
	b.SetProducer(1, 0, 0)
	b.SetTransactional(true)
	b.SetCodec(record.Zstd)
	for i := range count {
		if s.inRuns {
			i = len(s.batches)
		}
		b.Append(0, []byte([]string{"paid", "sent"}[i%2]), value, nil)
	}
	batch, err := b.Build()
	s.must(err)
	p := &publish.Produced{Topic: s.topic, Shard: s.topic.Shards[0], Batch: batch, TotalKey: "total"}
	if s.appender.Append(s.t.Context(), []*publish.Produced{p}); p.Err == nil {
		s.batches = append(s.batches, batch)
	}
	return p.Err
}

func (s *sink) commit() error {
	return s.appender.CommitRoutable(s.t.Context(), logstore.Txn{}, publish.Routable{Each: func(route func(*topic.Topic, record.Batch) error) (err error) {
		for i := 0; err == nil && i < len(s.batches); i++ {
			err = route(s.topic, s.batches[i])
		}
		return err
	}})
}

func (s *sink) expectEnd(sh logstore.Shard, want int) {
	s.t.Helper()
	next, err := s.store.Next(sh)
	if s.must(err); next != int64(want) {
		s.t.Fatalf("the shard has %d records, want %d", next, want)
	}
}

// The cases run one after the other, because each takes hundreds of megabytes.
func TestTheLargestTransactionThatIsAcknowledgedCommits(t *testing.T) {
	for name, c := range map[string]struct {
		queues      int  // that get every record
		byKey       bool // two more get every second one
		inRuns      bool
		count, size int // of the records of a batch
		batches     int // that must fit
	}{
		"the same queues in many batches": {queues: 100, count: 2, size: 128 << 10, batches: 250},
		"changing queues, small records":  {queues: 9, byKey: true, count: 200, size: 1000, batches: 30},
		"changing queues, long runs":      {queues: 30, byKey: true, inRuns: true, count: 100, size: 1000, batches: 500},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSink(newStand(t))
			s.inRuns = c.inRuns
			var last *topic.Topic
			for i := range c.queues {
				last = s.queue(fmt.Sprint(i))
				s.bind("amq.topic", last.Name, "#")
			}
			if c.byKey {
				s.bind("amq.topic", s.queue("paid").Name, "paid")
				s.bind("amq.topic", s.queue("sent").Name, "sent")
			}
			var err error
			for err == nil && len(s.batches) < 2*c.batches {
				err = s.produce(c.count, c.size)
			}
			if !errors.As(err, new(*publish.TransactionError)) || len(s.batches) < c.batches {
				t.Fatalf("after %d batches: %v", len(s.batches), err)
			}
			s.must(s.commit())
			s.expectEnd(last.Shards[0], len(s.batches)*c.count)
		})
	}
}

func TestAnImportHoldsTheMessagesOfAFlushedTransaction(t *testing.T) {
	t.Parallel()
	s := newSink(newStand(t))
	q, err := s.topics.Create(t.Context(), topic.Spec{Namespace: "/", Name: "q", Partitions: 1, AckPolicy: topic.Retain, Durable: true})
	s.must(err)
	s.bind("amq.topic", "q", "#")
	s.must(errors.Join(s.produce(3, 1), publish.BeginImport(t.Context(), s.topics, q, "elsewhere")))
	if err := s.produce(1, 1); !errors.As(err, new(*topic.ImportError)) {
		t.Fatalf("a batch during the import: %v", err)
	}
	s.must(s.commit())
	inbox, _ := publish.FindInbox(s.store)
	s.expectEnd(inbox, 3)
	s.expectEnd(q.Shards[0], 0)
}
