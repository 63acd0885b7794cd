package e2e

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestAnExpiredMessageBehindALiveOneLeavesTheDiskInTime(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	const secret = "an expired secret"
	b := harness.Start(t, harness.Options{Alone: true, Args: []string{"--set", "storage.erase_after=30s", "--set", "storage.segment_bytes=1MiB"}})
	isOnDisk := func() (found bool) {
		must(t, filepath.WalkDir(b.Dir, func(path string, _ fs.DirEntry, _ error) error {
			content, _ := os.ReadFile(path) // it may be a directory, or removed meanwhile
			found = found || bytes.Contains(content, []byte(secret))
			return nil
		}))
		return found
	}
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "jobs", nil)
	client.PublishConfirmed(t, conn, "jobs", "head")
	must(t, ch.Publish("", "jobs", false, false, amqp.Publishing{DeliveryMode: 2, Expiration: "1000", Body: []byte(secret)}))
	deadline := time.Now().Add(31 * time.Second)
	client.AwaitReady(t, ch, "jobs", 2)
	client.PublishConfirmed(t, conn, "jobs", "tail")
	if !isOnDisk() {
		t.Fatal("no file has the message before it expires")
	}
	for tick := time.Tick(time.Second); isOnDisk(); <-tick {
		if time.Now().After(deadline) {
			t.Fatal("a file has the message after the deadline")
		}
	}
	client.ExpectConsumed(t, conn, "jobs", []string{"head", "tail"})
}
