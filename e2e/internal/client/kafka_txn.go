package client

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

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
