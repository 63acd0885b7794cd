package tiering

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

func TestAFailingBucketEndsOnlyTheChannelOrLinkThatNeedsIt(t *testing.T) {
	t.Parallel()
	bucket := filepath.Join(t.TempDir(), "bucket")
	must(t, os.Mkdir(bucket, 0o700))
	b := harness.Start(t, harness.Options{Alone: true, Env: harness.EagerTiers(bucket), Args: []string{"--set", "storage.segment_bytes=64KiB"}})
	conn := client.DialAMQP(t, b)
	client.Declare(t, client.OpenChannel(t, conn), "local", amqp.Table{"x-remote-storage-enable": false, "x-delivery-limit": int32(0)})
	client.PublishConfirmed(t, conn, "local", "held")
	client.CreateTopic(t, b, "events", 1)
	producer, start := client.UncompressedKafka(t, b), time.Now().Add(-time.Minute)
	for i, text := range client.Bodies("old", 40, 20<<10) {
		client.Produce(t, producer, &kgo.Record{Topic: "events", Value: []byte(text), Timestamp: start.Add(time.Duration(i-1) * time.Second)})
	}
	producer.Close()
	client.AwaitRemote(t, b, "events")
	must(t, errors.Join(conn.Close(), b.Stop(), os.Rename(bucket, bucket+".away"), b.Start()))

	conn = client.DialAMQP(t, b)
	ch, other := client.OpenChannel(t, conn), client.OpenChannel(t, conn)
	client.Get(t, ch, "local")
	_, _, err := ch.Get("events", false)
	if e, ok := errors.AsType[*amqp.Error](err); !ok || e.Code != amqp.PreconditionFailed || !strings.Contains(e.Reason, "bucket") {
		t.Fatalf("basic.get of a remote message: %v", err)
	}
	// A failed delivery would have dropped this message.
	held, err := other.Consume("local", "", true, false, false, false, nil)
	must(t, err)
	expectBody(t, "the other channel", client.Next(t, held).Body, "held")

	_, session, err := client.DialAMQP10(t, "amqp://"+b.AMQP, nil)
	must(t, err)
	_, err = session.NewReceiver(t.Context(), "/queues/events", &amqp10.ReceiverOptions{
		Filters: []amqp10.LinkFilter{amqp10.NewLinkFilter("rabbitmq:stream-offset-spec", 0, start)},
	})
	if err == nil || !strings.Contains(err.Error(), "bucket") {
		t.Fatalf("a receiver that starts at a remote time: %v", err)
	}
	must(t, client.SendAMQP10(t.Context(), session, "/queues/local", []byte("beside")))
	expectBody(t, "the other channel", client.Next(t, held).Body, "beside")
}
