package client

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// Transact begins a transaction that writes a value to each of the topics.
func Transact(t *testing.T, c *kgo.Client, value string, topics ...string) {
	t.Helper()
	Must(t, c.BeginTransaction())
	for _, topic := range topics {
		Must(t, c.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr())
	}
}

// ExpectCommitted reads a topic as a consumer of committed records, up to the last value wanted.
func ExpectCommitted(t *testing.T, b *harness.Broker, topic string, want ...string) {
	t.Helper()
	c := Kafka(t, b, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	var got []string
	for len(got) < len(want) {
		fetches := c.PollFetches(t.Context())
		Must(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	ExpectFields(t, strings.Join(want, " "), strings.Join(got, " "))
}

// CommitInTransaction commits a group's offset for the first partition of a topic in a transaction,
// and returns the function that commits the transaction. The client must have the group's name as
// its transactional id, and speak the versions before KIP-890, which still send AddOffsetsToTxn.
func CommitInTransaction(t *testing.T, c *kgo.Client, group, topic string, offset int64) (commit func()) {
	t.Helper()
	ctx := t.Context()
	id, epoch, err := c.ProducerID(ctx)
	Must(t, err)
	added, err := (&kmsg.AddOffsetsToTxnRequest{TransactionalID: group, ProducerID: id, ProducerEpoch: epoch, Group: group}).RequestWith(ctx, c)
	Must(t, err)
	Must(t, kerr.ErrorForCode(added.ErrorCode))
	sent, err := (&kmsg.TxnOffsetCommitRequest{
		TransactionalID: group, ProducerID: id, ProducerEpoch: epoch, Group: group, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{
			Topic: topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}},
		}},
	}).RequestWith(ctx, c)
	Must(t, err)
	Must(t, kerr.ErrorForCode(sent.Topics[0].Partitions[0].ErrorCode))
	return func() {
		ended, err := (&kmsg.EndTxnRequest{TransactionalID: group, ProducerID: id, ProducerEpoch: epoch, Commit: true}).RequestWith(ctx, c)
		Must(t, err)
		Must(t, kerr.ErrorForCode(ended.ErrorCode))
	}
}
