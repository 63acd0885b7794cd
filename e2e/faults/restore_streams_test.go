package faults

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestOnlyTheProducersOfKafkaStreamsAreFencedByARestore(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{Alone: true})
	client.CreateTopic(t, b, "events", 1)
	begin := func(id string) *kgo.Client {
		c := client.Kafka(t, b, kgo.TransactionalID(id), kgo.ClientID(id))
		client.Transact(t, c, "old", "events")
		return c
	}
	plain, writing, committing := begin("payer"), begin("counts-StreamThread-1-producer"), begin("counts-StreamThread-2-producer")
	restartAsRestored(t, b)
	for c, want := range map[*kgo.Client]error{plain: kerr.TransactionAbortable, writing: kerr.InvalidProducerEpoch} {
		if err := c.ProduceSync(t.Context(), client.Record("events", 0, "new")).FirstErr(); !errors.Is(err, want) {
			t.Errorf("a write gets %v, want %v", err, want)
		}
	}
	if err := committing.EndTransaction(t.Context(), kgo.TryCommit); !errors.Is(err, kerr.ProducerFenced) {
		t.Errorf("a commit gets %v", err)
	}
}
