package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// pollUntil polls until the client has had n different records, and calls done after each poll.
func pollUntil(t *testing.T, client *kgo.Client, n int, done func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 4*patience)
	defer cancel()
	for offsets := map[int64]bool{}; len(offsets) < n; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("after %d of %d records: %v", len(offsets), n, err)
		}
		fetches.EachRecord(func(r *kgo.Record) { offsets[r.Offset] = true })
		must(t, done(ctx))
	}
}

// readAsConsumerGroup has a new group with the new protocol read and commit n records.
func readAsConsumerGroup(t *testing.T, b *harness.Broker, topic string, n int) {
	t.Helper()
	client := clusterClient(t, b, kgo.ConsumerGroup("modern"), kgo.ConsumeTopics(topic), kgo.ServerSideBalancer())
	defer client.Close()
	pollUntil(t, client, n, client.CommitUncommittedOffsets)
	listed, err := kadm.NewClient(client).ListGroupsByType(t.Context(), []string{"consumer"})
	if err != nil || !slices.Contains(listed.Groups(), "modern") {
		t.Fatalf("the groups with the new protocol are %v: %v", listed, err)
	}
}

// readAsShareGroup has a new share group accept the first n records.
func readAsShareGroup(t *testing.T, b *harness.Broker, topic, group string, n int) {
	t.Helper()
	must(t, beginAtEarliest(t.Context(), clusterClient(t, b), group))
	client := clusterClient(t, b, kgo.ShareGroup(group), kgo.ConsumeTopics(topic))
	defer client.Close()
	pollUntil(t, client, n, func(ctx context.Context) error {
		client.MarkAcks(kgo.AckAccept)
		return client.FlushAcks(ctx)
	})
}

// clusterClient makes a client that, unlike kafkaClient, finds coordinators on other nodes.
func clusterClient(t *testing.T, b *harness.Broker, opts ...kgo.Opt) *kgo.Client {
	return kafkaClient(t, b, append(opts, kgo.Dialer((&net.Dialer{Timeout: patience}).DialContext))...)
}

func beginAtEarliest(ctx context.Context, client *kgo.Client, group string) error {
	req := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}},
	}}}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

// expectNoNewGroups asks an upgraded node of a cluster that still has an older one. It refuses
// share groups, and clients that prefer the new protocol use the classic one, whoever their
// coordinator is.
func expectNoNewGroups(t *testing.T, b *harness.Broker, topic string) {
	t.Helper()
	join := kmsg.ShareGroupHeartbeatRequest{GroupID: "early", MemberID: "m", SubscribedTopicNames: []string{topic}}
	joined, err := join.RequestWith(t.Context(), kafkaClient(t, b).SeedBrokers()[0])
	if err != nil || joined.ErrorCode != kerr.UnsupportedVersion.Code || !strings.Contains(*joined.ErrorMessage, "upgraded") {
		t.Fatalf("joining a share group: %+v, %v", joined, err)
	}
	if err := beginAtEarliest(t.Context(), kafkaClient(t, b), "early"); !errors.Is(err, kerr.UnsupportedVersion) {
		t.Fatalf("changing a group's setting: %v", err)
	}
	var clients []*kgo.Client
	for i := range 12 { // enough for each node to be a coordinator
		clients = append(clients, clusterClient(t, b, kgo.ConsumerGroup(fmt.Sprint("early-", i)), kgo.ConsumeTopics(topic), kgo.ServerSideBalancer()))
	}
	for _, client := range clients {
		pollUntil(t, client, 1, client.CommitUncommittedOffsets)
		client.Close()
	}
}

// The queue keeps its messages until all groups have read them, so the disk gets room only if
// groups can be founded, joined and advanced while it is full.
func TestNewKindsOfGroupMakeRoomOnAFullDisk(t *testing.T) {
	t.Parallel()
	w := startSingleBacklog(t, amqp.Table{"x-ack-policy": "until-read"})
	b, n := w.Nodes[0], len(w.owed)
	readAsShareGroup(t, b, "backlog", "audit", n)
	readAsConsumerGroup(t, b, "backlog", n)
	awaitMetric(t, "polylog_log_disk_full", 1, b)
	readAsShareGroup(t, b, "backlog", "backlog", n)
	w.awaitPublisher(b)
}
