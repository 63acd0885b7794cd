package client

import (
	"context"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// PollUntil polls until the client has had n different records, and calls done after each poll.
func PollUntil(t *testing.T, client *kgo.Client, n int, done func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 4*Patience)
	defer cancel()
	for offsets := map[int64]bool{}; len(offsets) < n; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("after %d of %d records: %v", len(offsets), n, err)
		}
		fetches.EachRecord(func(r *kgo.Record) { offsets[r.Offset] = true })
		Must(t, done(ctx))
	}
}

// ReadAsConsumerGroup has a new group with the new protocol read and commit n records.
func ReadAsConsumerGroup(t *testing.T, b *harness.Broker, topic string, n int) {
	t.Helper()
	client := ClusterKafka(t, b, kgo.ConsumerGroup("modern"), kgo.ConsumeTopics(topic), kgo.ServerSideBalancer())
	defer client.Close()
	PollUntil(t, client, n, client.CommitUncommittedOffsets)
	listed, err := kadm.NewClient(client).ListGroupsByType(t.Context(), []string{"consumer"})
	if err != nil || !slices.Contains(listed.Groups(), "modern") {
		t.Fatalf("the groups with the new protocol are %v: %v", listed, err)
	}
}

// ReadAsShareGroup has a new share group accept the first n records.
func ReadAsShareGroup(t *testing.T, b *harness.Broker, topic, group string, n int) {
	t.Helper()
	Must(t, BeginAtEarliest(t.Context(), ClusterKafka(t, b), group))
	client := ClusterKafka(t, b, kgo.ShareGroup(group), kgo.ConsumeTopics(topic))
	defer client.Close()
	PollUntil(t, client, n, func(ctx context.Context) error {
		client.MarkAcks(kgo.AckAccept)
		return client.FlushAcks(ctx)
	})
}

// BeginAtEarliest makes a new share group start at the first record.
func BeginAtEarliest(ctx context.Context, client *kgo.Client, group string) error {
	return ConfigureGroup(ctx, client, group, "share.auto.offset.reset", "earliest")
}

// ConfigureGroup sets pairs of name and value for a group.
func ConfigureGroup(ctx context.Context, client *kgo.Client, group string, settings ...string) error {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}
	for i := 0; i < len(settings); i += 2 {
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: settings[i], Value: &settings[i+1]})
	}
	req := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}
