package e2e

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// TestSweepsFollowEachTopicsSettings writes the same records, from both protocols, to topics with
// different settings, and reads what the broker's sweeps leave of them.
func TestSweepsFollowEachTopicsSettings(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Args: []string{"--set", "retention.interval=100ms"}})
	k, conn := client.Kafka(t, b), client.DialAMQP(t, b)
	fill := func(name string, config map[string]*string) {
		_, err := kadm.NewClient(k).CreateTopic(t.Context(), 1, -1, config, name)
		must(t, err)
		for _, v := range []string{"created", "paid", "shipped"} {
			client.Produce(t, k, &kgo.Record{Topic: name, Key: []byte("1"), Value: []byte(v), Timestamp: time.Now().AddDate(100, 0, 0)})
		}
		client.Produce(t, k, &kgo.Record{Topic: name, Key: []byte("2"), Value: []byte("x")})
		client.Produce(t, k, &kgo.Record{Topic: name, Key: []byte("2"), Timestamp: time.Now().AddDate(0, 0, -3)})
		client.PublishConfirmed(t, conn, name, "amqp", "amqp")
	}
	has := func(name, want string) error {
		var records []string
		for _, r := range client.FetchAll(t, b, name) {
			records = append(records, fmt.Sprintf("%s=%s", r.Key, r.Value))
		}
		if got := strings.Join(records, " "); got != want {
			return fmt.Errorf("%s has %q, expected %q", name, got, want)
		}
		return nil
	}
	fill("active", map[string]*string{"cleanup.policy": new("compact")})
	fill("closed", map[string]*string{"cleanup.policy": new("compact"), "segment.ms": new("100")})
	fill("created", map[string]*string{"retention.ms": new("200")})
	fill("stamped", map[string]*string{"retention.ms": new("200"), "message.timestamp.type": new("LogAppendTime")})
	for _, name := range []string{"created", "stamped"} {
		await(t, "retention", func() error {
			if first, _ := client.Bounds(t, b, name); first[0] != 7 {
				return fmt.Errorf("%s begins at offset %d", name, first[0])
			}
			return nil
		})
	}
	await(t, "compaction", func() error { return has("closed", "1=shipped 2= =amqp =amqp") })
	must(t, has("active", "1=created 1=paid 1=shipped 2=x 2= =amqp =amqp"))
	if err := k.ProduceSync(t.Context(), &kgo.Record{Topic: "active"}).FirstErr(); !errors.Is(err, kerr.InvalidRecord) {
		t.Errorf("a Kafka record without a key: %v", err)
	}
}
