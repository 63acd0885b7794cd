package faults

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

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

// librdkafka renews its producer ID only if the commit fails, and not if adding the offsets does.
func TestOffsetsOfALostProducerFailAtTheCommitWithOlderVersions(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{Alone: true})
	client.CreateTopic(t, b, "events", 1)
	c := client.Kafka(t, b, kgo.TransactionalID("worker"), kgo.MaxVersions(kversion.V2_5_0()))
	id, epoch, err := c.ProducerID(t.Context())
	must(t, err)
	restartAsRestored(t, b)

	added, err := (&kmsg.AddOffsetsToTxnRequest{TransactionalID: "worker", ProducerID: id, ProducerEpoch: epoch, Group: "g"}).RequestWith(t.Context(), c)
	must(t, err)
	stored, err := (&kmsg.TxnOffsetCommitRequest{
		TransactionalID: "worker", ProducerID: id, ProducerEpoch: epoch, Group: "g", Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "events", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{LeaderEpoch: -1}}}},
	}).RequestWith(t.Context(), c)
	must(t, err)
	must(t, errors.Join(kerr.ErrorForCode(added.ErrorCode), kerr.ErrorForCode(stored.Topics[0].Partitions[0].ErrorCode)))
	ended, err := (&kmsg.EndTxnRequest{TransactionalID: "worker", ProducerID: id, ProducerEpoch: epoch, Commit: true}).RequestWith(t.Context(), c)
	must(t, err)
	if ended.ErrorCode != kerr.UnknownProducerID.Code {
		t.Errorf("the commit gets %v", kerr.ErrorForCode(ended.ErrorCode))
	}
	offsets, err := kadm.NewClient(client.Kafka(t, b)).FetchOffsets(t.Context(), "g")
	if len(offsets) > 0 || err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		t.Errorf("the group has the offsets %v: %v", offsets, err)
	}
}
