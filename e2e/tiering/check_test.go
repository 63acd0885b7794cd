package tiering

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

func TestTierCheckPrintsItsFindingsBesideAnError(t *testing.T) {
	t.Parallel()
	bucket := t.TempDir()
	b := harness.Start(t, harness.Options{Alone: true, Env: restorable(bucket)})
	client.CreateTopic(t, b, "clicks", 1)
	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "clicks", Value: []byte("lost")})
	admin.AwaitMetric(t, "polylog_tier_objects", 1, b)
	admin.LoginSays(t, b, "tier snapshot", 0)
	objects, err := filepath.Glob(filepath.Join(bucket, "*", "objects", "*"))
	must(t, err)
	must(t, os.Remove(objects[0]))
	// The check comes to the snapshot last, and cannot read the list of a later release.
	list := []byte(`{"version":1000}`)
	name := filepath.Join(filepath.Dir(objects[0]), "..", "snapshots", "999999999999")
	must(t, os.WriteFile(name, fmt.Appendf(nil, "%s\n%x\n", list, sha256.Sum256(list)), 0o600))
	admin.LoginSays(t, b, "tier check", 1, `missing offsets 0 to 0 of "clicks"`, "the check has failed", "a newer release")

	admin.CommandSays(t, b, "topic delete clicks", 0)
	admin.LoginSays(t, b, "tier status", 0, "in 0 objects", "to be deleted 1 object, 1 not swept yet")
}

func TestReadersGoOnBehindAnObjectThatWasGivenUp(t *testing.T) {
	t.Parallel()
	bucket := t.TempDir()
	b := harness.Start(t, harness.Options{Alone: true, Env: restorable(bucket)})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.CreateTopic(t, b, "clicks", 1)
	client.Declare(t, ch, "jobs", amqp.Table{})
	producer := client.Kafka(t, b)
	for i, body := range []string{"first", "lost", "last"} {
		client.Produce(t, producer, &kgo.Record{Topic: "clicks", Value: []byte(body)})
		client.PublishConfirmed(t, conn, "jobs", body)
		admin.AwaitMetric(t, "polylog_tier_objects", float64(2*(i+1)), b)
	}
	lost, err := filepath.Glob(filepath.Join(bucket, "*", "objects", "*-*-1-*"))
	if must(t, err); len(lost) != 2 {
		t.Fatalf("the objects of offset 1 are %q", lost)
	}
	for i, file := range lost {
		name := strings.TrimPrefix(file, bucket+"/")
		admin.LoginSays(t, b, "tier give-up "+name, 1, "neither missing nor damaged")
		must(t, os.Truncate(file, int64(10*i)))
		admin.LoginSays(t, b, "tier give-up -dry-run "+name, 0, "would delete 1 record at offsets 1 to 1 of")
		admin.LoginSays(t, b, "tier give-up "+name, 0, "deleted 1 record at offsets 1 to 1 of")
		admin.LoginSays(t, b, "tier give-up "+name, 1, "no object with that name contains live records")
	}
	deliveries, err := ch.Consume("jobs", "", true, false, false, false, nil)
	must(t, err)
	consumer := client.Kafka(t, b, kgo.ConsumeTopics("clicks"))
	for _, want := range []string{"first", "last"} {
		expectBody(t, "the queue", client.Next(t, deliveries).Body, want)
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		fetches := consumer.PollRecords(ctx, 1)
		cancel()
		must(t, fetches.Err())
		expectBody(t, "the topic", fetches.Records()[0].Value, want)
	}

	// A file in the place of the trial's folder makes its requests fail.
	admin.LoginSays(t, b, "tier check", 0, "the bucket is sound")
	must(t, os.WriteFile(filepath.Join(filepath.Dir(lost[0]), "..", "trials"), nil, 0o600))
	admin.LoginSays(t, b, "tier status", 1, "/trials/")
}
