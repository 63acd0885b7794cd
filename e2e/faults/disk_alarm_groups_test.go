package faults

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
)

// The queue keeps its messages until all groups have read them, so the disk gets room only if
// groups can be founded, joined and advanced while it is full.
func TestNewKindsOfGroupMakeRoomOnAFullDisk(t *testing.T) {
	t.Parallel()
	w := traffic.StartSingleBacklog(t, amqp.Table{"x-ack-policy": "until-read"})
	b, n := w.Nodes[0], len(w.Owed)
	client.ReadAsShareGroup(t, b, "backlog", "audit", n)
	client.ReadAsConsumerGroup(t, b, "backlog", n)
	admin.AwaitMetric(t, "polylog_log_disk_full", 1, b)
	client.ReadAsShareGroup(t, b, "backlog", "backlog", n)
	w.AwaitPublisher(b)
}
