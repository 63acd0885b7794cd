package tiering

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// bytesIn adds up the files below a directory whose names end with the suffix.
func bytesIn(dir, suffix string) (bytes int64) {
	_ = filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error { // files come and go meanwhile
		if err == nil && !d.IsDir() && strings.HasSuffix(name, suffix) {
			if info, err := d.Info(); err == nil {
				bytes += info.Size()
			}
		}
		return nil
	})
	return bytes
}

// dialLasting connects an MQTT client whose session lasts.
func dialLasting(t *testing.T, b *harness.Broker, id string) *client.Paho {
	t.Helper()
	return client.ConnectPaho(t, b, &paho.Connect{
		ClientID: id, Properties: &paho.ConnectProperties{SessionExpiryInterval: new(uint32(3600)), ReceiveMaximum: new(uint16(50))},
	})
}

// leaveDevice leaves an offline session with a subscription.
func leaveDevice(t *testing.T, b *harness.Broker, id, filter string) {
	t.Helper()
	c := dialLasting(t, b, id)
	_, err := c.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: filter, QoS: 1}}})
	must(t, err)
	must(t, c.Disconnect(&paho.Disconnect{}))
}

func expectBody(t *testing.T, reader string, got []byte, want string) {
	t.Helper()
	if string(got) != want {
		t.Fatalf("%s got %.20q (%d bytes), want %.20q", reader, got, len(got), want)
	}
}

func TestTieredReadersOutwaitAMissingBucket(t *testing.T) {
	t.Parallel()
	bucket := filepath.Join(t.TempDir(), "bucket")
	must(t, os.Mkdir(bucket, 0o700))
	b := harness.Start(t, harness.Options{Alone: true, Env: harness.EagerTiers(bucket), Args: []string{"--set", "storage.segment_bytes=64KiB"}})
	sent := client.Bodies("old", 40, 20<<10)
	conn := client.DialAMQP(t, b)
	client.Declare(t, client.OpenChannel(t, conn), "jobs", nil)
	client.Declare(t, client.OpenChannel(t, conn), "local", amqp.Table{"x-remote-storage-enable": false})
	client.PublishConfirmed(t, conn, "jobs", sent...)
	client.CreateTopic(t, b, "events", 1)
	leaveDevice(t, b, "device", "fleet/#")
	producer, sensor := client.UncompressedKafka(t, b), dialLasting(t, b, "sensor")
	for _, text := range sent {
		client.Produce(t, producer, &kgo.Record{Topic: "events", Value: []byte(text)})
		sensor.Send(&paho.Publish{Topic: "fleet/7", QoS: 1, Payload: []byte(text)})
	}
	producer.Close()
	client.AwaitRemote(t, b, "jobs", "events", "fleet")
	await(t, "the local copies to go", func() error {
		if n := bytesIn(b.Dir, ".seg"); n > 600<<10 {
			return fmt.Errorf("the segments have %d bytes", n)
		}
		return nil
	})
	must(t, errors.Join(conn.Close(), sensor.Disconnect(&paho.Disconnect{}), b.Stop()))
	admin.CheckLog(t, b)

	must(t, os.Rename(bucket, bucket+".away"))
	must(t, b.Start())
	conn = client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	jobs, err := ch.Consume("jobs", "", true, false, false, false, nil)
	must(t, err)
	stream, device := client.ReadStream(t, b, "events", len(sent), "first"), dialLasting(t, b, "device")
	await(t, "the consumers to wait", func() error {
		for _, name := range []string{"jobs", "events"} {
			if !strings.Contains(b.Log(), "'"+name+"' in vhost '/' wait for the bucket") {
				return fmt.Errorf("the log does not name %s", name)
			}
		}
		return nil
	})
	client.PublishConfirmed(t, conn, "local", "new")
	expectBody(t, "the local queue's consumer", client.Get(t, ch, "local").Body, "new")
	if n := client.Ready(t, ch, "jobs"); n != len(sent) {
		t.Errorf("the queue counts %d messages, want %d", n, len(sent))
	}

	must(t, os.Rename(bucket+".away", bucket))
	for _, text := range sent {
		expectBody(t, "the queue's consumer", client.Next(t, jobs).Body, text)
		expectBody(t, "the stream's consumer", client.Next(t, stream).Body, text)
		expectBody(t, "the device", client.Arrival(t, device.Messages).Payload, text)
	}
	client.ExpectFetched(t, b, "events", 0, sent)
	client.ReadAsShareGroup(t, b, "events", "workers", len(sent))
}

func TestTieredHistoryOfEachProtocolIsTenTimesASingleDisk(t *testing.T) {
	seed.Soak(t)
	seed.NeedsDisks(t, harness.SmallDisks())
	const disk, size = 40 << 20, 256 << 10
	const n = 10 * disk / size
	body := func(i int) string { return client.Bodies(fmt.Sprint(i), 1, size)[0] }
	// The default local retention is an hour, so only the pressure on the disk moves records.
	c := harness.StartCluster(t, harness.ClusterOptions{Nodes: 2, Idle: true, DiskBytes: disk, Args: []string{
		"--set", "tier.url=" + t.TempDir(), "--set", "tier.default=true",
		"--set", "storage.segment_bytes=2MiB", "--set", "storage.free_min=12MiB",
	}})
	b := c.Nodes[0]
	b.Single(true)
	must(t, os.Mkdir(b.Dir, 0o700)) // the broker would sync its parents, which are in /proc
	must(t, b.Start())

	t.Run("AMQP", func(t *testing.T) {
		conn := client.DialAMQP(t, b)
		client.Declare(t, client.OpenChannel(t, conn), "jobs", nil)
		for i := range n {
			client.PublishConfirmed(t, conn, "jobs", body(i))
		}
		ch := client.OpenChannel(t, conn)
		must(t, ch.Qos(20, 0, false))
		ds, err := ch.Consume("jobs", "", false, false, false, false, nil)
		must(t, err)
		for i := range n {
			d := client.Next(t, ds)
			expectBody(t, "the consumer", d.Body, body(i))
			must(t, d.Ack(false))
		}
	})
	t.Run("Kafka", func(t *testing.T) {
		client.CreateTopic(t, b, "events", 1)
		producer := client.UncompressedKafka(t, b)
		for i := range n {
			client.Produce(t, producer, &kgo.Record{Topic: "events", Value: []byte(body(i))})
		}
		consumer, at := client.Fetcher(t, b), map[int32]int64{0: 0}
		for at[0] < n {
			await(t, "records", func() error {
				rs, err := client.FetchOn(t.Context(), consumer, "events", at)
				for i, r := range rs {
					expectBody(t, "the consumer", r.Value, body(int(at[0])-len(rs)+i))
				}
				return err
			})
		}
	})
	t.Run("MQTT", func(t *testing.T) {
		leaveDevice(t, b, "device", "fleet/#")
		sensor := dialLasting(t, b, "sensor")
		for i := range n {
			await(t, "room on the disk", func() error {
				refusal, err := sensor.Publish(t.Context(), &paho.Publish{Topic: "fleet/7", QoS: 1, Payload: []byte(body(i))})
				if err == nil || refusal != nil {
					return err // the connection goes on
				}
				t.Logf("the sensor's message %d: %v", i, err)
				if d := client.Arrival(t, sensor.Ended); d.Properties == nil || d.Properties.ReasonString != "the broker's disk is full" {
					t.Fatalf("the broker has disconnected the sensor with the code %#x and %+v", d.ReasonCode, d.Properties)
				}
				sensor = dialLasting(t, b, "sensor")
				return err
			})
		}
		device := dialLasting(t, b, "device")
		for i := range n {
			expectBody(t, "the device", client.Arrival(t, device.Messages).Payload, body(i))
		}
	})
	must(t, b.Stop())
	admin.CheckLog(t, b)
}
