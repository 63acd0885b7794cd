package shop

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func kafkaClient(nodes Nodes, opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(opts,
		kgo.SeedBrokers(nodes...), kgo.RetryBackoffFn(func(int) time.Duration { return retryPause }),
		kgo.MetadataMinAge(50*time.Millisecond), kgo.FetchMaxWait(500*time.Millisecond), kgo.AlwaysRetryEOF(),
	)...)
}

type kafkaSender struct {
	*kgo.Client
	topic, routingKey string
}

// Producer is an idempotent producer whose records have the customer as their key. Their header
// "routing-key" is routingKey, which has a %s for the customer.
func Producer(nodes Nodes, topic, routingKey string) (Sender, error) {
	c, err := kafkaClient(nodes, kgo.ProducerLinger(0))
	return kafkaSender{c, topic, routingKey}, err
}

func (s kafkaSender) send(round []message) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	var records []*kgo.Record
	for _, m := range round {
		header := kgo.RecordHeader{Key: "routing-key", Value: fmt.Appendf(nil, s.routingKey, m.Customer)}
		records = append(records, &kgo.Record{Topic: s.topic, Key: []byte(m.Customer), Value: m.body(), Headers: []kgo.RecordHeader{header}})
	}
	return s.ProduceSync(ctx, records...).FirstErr()
}

func (s kafkaSender) close() { s.Close() }

// StartMember joins a group and commits what it has handled, until stop makes it leave. Where the
// group has no offset, the member begins with the earliest record unless opts say otherwise.
func StartMember(nodes Nodes, group, topic string, t *Tally, opts ...kgo.Opt) (stop func(), err error) {
	c, err := kafkaClient(nodes, append(opts, kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())...)
	if err != nil {
		return nil, err
	}
	return background(func(ctx context.Context) {
		defer c.Close()
		for ctx.Err() == nil {
			records := c.PollRecords(ctx, 4*Customers).Records()
			for _, r := range records {
				t.note(&t.counts.ByKafka, r.Key, r.Value)
			}
			commit, cancel := context.WithTimeout(context.Background(), patience)
			if len(records) == 0 || c.CommitRecords(commit, records...) != nil {
				pause(ctx, retryPause) // a later commit makes up for it, or the records are handled twice
			}
			cancel()
		}
	}), nil
}
