package outboxkafka

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/outbox"
	"github.com/polylog-broker/polylog/outbox/internal/pause"
)

// Consume handles records, one at a time, until ctx ends. For each record it begins a transaction,
// calls handle unless the inbox knows the id, commits, and only then lets the group's offset
// advance. The handler may publish to an outbox in tx. Consume outlasts outages of the broker and
// the database, and returns an error only for invalid options.
//
// The options must include kgo.SeedBrokers, kgo.ConsumerGroup and kgo.ConsumeTopics.
//
// The id is the header x-deduplication-header, or else message-id. A record with neither is known
// by its topic, partition, offset and timestamp, which catches redeliveries but not a producer
// that sends twice.
//
// If handle returns an error, the transaction is rolled back and the record is tried again, as
// [outbox.Inbox.Handle] says. If that error wraps [outbox.ErrRefused], the record is logged and
// skipped. To keep such a record, publish it to another topic in tx and return nil.
func Consume[Tx any](ctx context.Context, inbox *outbox.Inbox[Tx],
	handle func(ctx context.Context, tx Tx, r *kgo.Record) error, opts ...kgo.Opt,
) error {
	opts = append([]kgo.Opt{kgo.FetchIsolationLevel(kgo.ReadCommitted())}, opts...)
	client, err := kgo.NewClient(append(opts, kgo.AutoCommitMarks())...)
	if err != nil {
		return fmt.Errorf("outboxkafka: %w", err)
	}
	defer client.Close() // which commits the marked offsets
	if group, _ := client.OptValue(kgo.ConsumerGroup).(string); group == "" {
		return errors.New("outboxkafka: a consumer needs kgo.ConsumerGroup")
	}
	var cleaner sync.WaitGroup
	defer cleaner.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	cleaner.Go(func() { inbox.Clean(ctx) })
	cleaner.Go(func() { watchTopics(ctx, client, inbox.Logger()) })

	for failures := 0; ; {
		// After a rebalance the rest of a poll may be handled by two members; the inbox lets one win.
		fetches := client.PollRecords(ctx, 100)
		if ctx.Err() != nil {
			return nil
		}
		for r := range fetches.RecordsAll() {
			err := inbox.Handle(ctx, idOf(r), func(tx Tx) error { return handle(ctx, tx, r) })
			if err != nil && !errors.Is(err, outbox.ErrRefused) {
				return nil // ctx has ended
			}
			client.MarkCommitRecords(r)
		}
		fetches.EachError(func(topic string, partition int32, err error) {
			inbox.Logger().Warn("outbox: fetching failed", "topic", topic, "partition", partition, "error", err)
		})
		if fetches.NumRecords() > 0 {
			failures = 0
		} else {
			failures++
			pause.AfterFailures(ctx, failures)
		}
	}
}

func idOf(r *kgo.Record) string {
	for _, name := range []string{"x-deduplication-header", idHeader} {
		// The last header of a name counts: Polylog puts AMQP's properties behind its headers.
		for i := len(r.Headers) - 1; i >= 0; i-- {
			if h := r.Headers[i]; h.Key == name && len(h.Value) > 0 {
				return string(h.Value)
			}
		}
	}
	return fmt.Sprintf("%s/%d/%d/%d", r.Topic, r.Partition, r.Offset, r.Timestamp.UnixMilli())
}
