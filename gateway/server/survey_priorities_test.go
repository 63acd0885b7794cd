package server

import (
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
)

func TestEachQueueThatAPriorityCanGrowIsLoggedOnce(t *testing.T) {
	b := launchConnected(t, nil)
	quorum := amqp091.Table{"x-queue-type": "quorum"}
	b.manage("PUT", "policies/%2F/fifo", `{"pattern":"^ignoring$","definition":{"ignore-priorities":true}}`)
	b.declare("unread", quorum)
	for _, q := range []struct {
		name      string
		arguments amqp091.Table
	}{{"orders", quorum}, {"ignoring", quorum}, {"plain", nil}, {"fixed", amqp091.Table{"x-max-priority": 3}}, {"bills", quorum}} {
		b.declare(q.name, q.arguments)
		var offsets kadm.Offsets
		offsets.AddOffset(q.name, 0, 0, -1)
		b.must(kadm.NewClient(b.kafka()).CommitAllOffsets(t.Context(), "counts", offsets))
		b.look()
	}
	lines := b.logs.FilterMessageSnippet("set the policy key ignore-priorities")
	if lines.Len() != 2 || lines.FilterMessageSnippet(`"orders"`).Len() != 1 || lines.FilterMessageSnippet(`"bills"`).Len() != 1 {
		t.Errorf("want one warning each for orders and bills, got %v", lines.All())
	}
}
