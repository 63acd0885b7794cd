package e2e

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestMoveScalesToTenMillionWaitingMessages(t *testing.T) {
	seed.Soak(t)
	const backlog = 10_000_000
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "orders", nil)
	producer := client.Kafka(t, b)
	for range backlog {
		producer.Produce(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("order")}, nil)
	}
	must(t, producer.Flush(t.Context()))
	must(t, ch.Qos(100, 0, false))
	deliveries, err := ch.Consume("orders", "", false, false, false, false, nil)
	must(t, err)
	working := make(chan struct{})
	go func() {
		for d := range deliveries {
			if d.DeliveryTag == 1000 {
				close(working)
			}
			_ = d.Ack(false) // the move reports what stays unacknowledged
		}
	}()
	<-working
	for _, direction := range []string{"-to-group", "-from-group", "-to-group", "-from-group"} {
		began := time.Now()
		out, _ := admin.RunAtNode(t.Context(), b, "move orders -json "+direction+" billing")
		took := time.Since(began)
		var moved struct {
			Paused     int64 `json:"paused_ms"`
			Partitions []struct{ Offset, Waiting int64 }
		}
		if err := json.Unmarshal([]byte(out), &moved); err != nil {
			t.Fatal(out)
		}
		p := moved.Partitions[0]
		t.Logf("%s takes %v with %d messages waiting, and pauses for %d ms", direction, took, p.Waiting, moved.Paused)
		if took > time.Second || p.Offset+p.Waiting != backlog {
			t.Errorf("too slow, or the numbers do not add up: %s", out)
		}
	}
}
