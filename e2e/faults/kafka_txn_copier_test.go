package faults

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// txnCopy is the topic to which the copier writes.
const txnCopy = "copy"

// startCopier copies the first of txnTopics in transactions that read, write and move the group's
// offset. It aborts some, and is replaced at random and after any error, as a process that dies.
func startCopier(t *testing.T, b *harness.Broker, rng *rand.Rand) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	opts := append(client.Kafka(t, b, anyNode).Opts(), kgo.TransactionalID("copier"), kgo.ConsumerGroup("copiers"), kgo.InstanceID("copier"),
		kgo.ConsumeTopics(txnTopics[0]), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ProducerLinger(0),
		kgo.FetchMaxWait(50*time.Millisecond), kgo.WithContext(ctx))
	var copying sync.WaitGroup
	copying.Go(func() {
		for ctx.Err() == nil {
			s, err := kgo.NewGroupTransactSession(opts...)
			if err != nil {
				t.Error(err)
				return
			}
			for _, _, err = s.Client().ProducerID(ctx); err == nil; { // aborts what the last copier has left open
				err = copySome(ctx, s, rng)
			}
			s.Close()
		}
	})
	return func() { cancel(); copying.Wait() }
}

func copySome(ctx context.Context, s *kgo.GroupTransactSession, rng *rand.Rand) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	fetches := s.PollRecords(ctx, 1+rng.IntN(20))
	var copies []*kgo.Record
	for _, r := range fetches.Records() {
		copies = append(copies, &kgo.Record{Topic: txnCopy, Value: r.Value})
	}
	if err := errors.Join(fetches.Err(), s.Begin(), s.ProduceSync(ctx, copies...).FirstErr()); err != nil {
		return err
	}
	fate := rng.IntN(20)
	if fate == 0 {
		return errors.New("the copier dies")
	}
	_, err := s.End(ctx, kgo.TransactionEndTry(fate > 4))
	return err
}
