package tiering

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

var directQueue = amqp.Table{"x-remote-write": "direct"}

// packing returns the settings of a broker that puts a single largeBody into a pack.
func packing(bucket string, more ...string) []string {
	return append([]string{admin.SecretEnv, "POLYLOG_TIER_URL=" + bucket, "POLYLOG_TIER_DIRECT_MIN=4KiB"}, more...)
}

func largeBody(n int) string { return fmt.Sprintf("%d%s", n, strings.Repeat(".", 8<<10)) }

func packsIn(bucket string) []string {
	names, _ := filepath.Glob(filepath.Join(bucket, "*", "packs", "*", "[0-9]*-*")) // the pattern is valid
	return names
}

// writeDirect sends bodies until one has gone into a pack, since any upload may fall back. Nothing
// else may write to the nodes meanwhile.
func writeDirect(t *testing.T, b *harness.Broker, send func(body string), others ...*harness.Broker) (sent []string) {
	t.Helper()
	const packs, fallback = "polylog_tier_packs_total", "polylog_tier_fallback_bytes_total"
	sum := func(name string) float64 {
		n := admin.Metric(b, name)
		for _, other := range others {
			n += admin.Metric(other, name)
		}
		return n
	}
	await(t, "a direct write", func() error {
		packsBefore, fallbackBefore := sum(packs), sum(fallback)
		sent = append(sent, largeBody(len(sent)))
		if send(sent[len(sent)-1]); sum(packs) == packsBefore || sum(fallback) > fallbackBefore {
			return errors.New("the write went through the log")
		}
		return nil
	})
	return sent
}

// awaitFirstSweep returns when new packs stay unmerged for an hour. A new log begins one round when
// it takes the bucket, one for its first sweep, and one for its first snapshot.
func awaitFirstSweep(t *testing.T, b *harness.Broker) {
	t.Helper()
	admin.AwaitAPI(t, b, "polylog/tier", `"round":3`)
}

// producerOf returns a function that writes to partition 0, with the key "order-7".
func producerOf(t *testing.T, b *harness.Broker, topic string) func(body string) {
	c := client.UncompressedKafka(t, b)
	return func(body string) {
		client.Produce(t, c, &kgo.Record{Topic: topic, Key: []byte("order-7"), Value: []byte(body)})
	}
}

func TestDirectTopicsAreReadOnAnotherNode(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	bucket := t.TempDir()
	c := harness.StartCluster(t, harness.ClusterOptions{Env: packing(bucket)})
	writer, reader := c.Nodes[1], c.Nodes[2]
	for _, name := range []string{"clicks", "payments", "fleet"} {
		admin.CommandSays(t, writer, "topic create "+name+" remote.write=direct", 0)
	}
	conn := client.DialAMQP(t, writer)
	for _, name := range []string{"jobs", "tasks", "orders"} {
		client.Declare(t, client.OpenChannel(t, conn), name, directQueue)
	}
	t.Run("Kafka and trace", func(t *testing.T) {
		sent := writeDirect(t, writer, producerOf(t, writer, "clicks"))
		client.AwaitAppended(t, reader, "clicks", int64(len(sent)))
		admin.CommandSoonSays(t, c.Nodes[0], "trace order-7 -json -count 10000", fmt.Sprintf(`"offset":%d`, len(sent)-1))
		client.ExpectFetched(t, reader, "clicks", 0, sent)
	})
	t.Run("transactions", func(t *testing.T) {
		producer := client.ClusterKafka(t, writer, kgo.TransactionalID("till"), kgo.ProducerBatchCompression(kgo.NoCompression()))
		end := func(how kgo.TransactionEndTry, prefix string) []string {
			return writeDirect(t, writer, func(body string) {
				client.Transact(t, producer, prefix+body, "payments")
				must(t, producer.EndTransaction(t.Context(), how))
			}, reader, c.Nodes[0])
		}
		end(kgo.TryAbort, "aborted")
		sent := end(kgo.TryCommit, "")
		client.ExpectCommitted(t, reader, "payments", sent...)
		expectBody(t, "the stream", client.Next(t, client.ReadStream(t, c.Nodes[0], "payments", 1, "first")).Body, sent[0])
	})
	t.Run("AMQP 0-9-1", func(t *testing.T) {
		sent := writeDirect(t, writer, func(body string) { client.PublishConfirmed(t, conn, "jobs", body) })
		client.AwaitAppended(t, reader, "jobs", int64(len(sent)))
		admin.AwaitAPI(t, reader, "polylog/topics/%2F/jobs/messages", sent[len(sent)-1][:20])
		client.ExpectConsumed(t, client.DialAMQP(t, reader), "jobs", sent)
	})
	t.Run("AMQP 1.0", func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
		defer cancel()
		_, session, err := client.DialAMQP10(t, "amqp://"+writer.AMQP, nil)
		must(t, err)
		sent := writeDirect(t, writer, func(body string) { must(t, client.SendAMQP10(ctx, session, "/queues/tasks", []byte(body))) })
		_, session, err = client.DialAMQP10(t, "amqp://"+reader.AMQP, nil)
		must(t, err)
		receiver, err := session.NewReceiver(ctx, "/queues/tasks", nil)
		must(t, err)
		for _, want := range sent {
			m, err := receiver.Receive(ctx, nil)
			must(t, err)
			expectBody(t, "the receiver", m.GetData(), want)
			must(t, receiver.AcceptMessage(ctx, m))
		}
	})
	t.Run("MQTT", func(t *testing.T) {
		leaveDevice(t, writer, "device", "fleet/#")
		sensor := dialLasting(t, writer, "sensor")
		sent := writeDirect(t, writer, func(body string) { sensor.Send(&paho.Publish{Topic: "fleet/7", QoS: 1, Payload: []byte(body)}) })
		device := dialLasting(t, reader, "device")
		for _, want := range sent {
			expectBody(t, "the device", client.Arrival(t, device.Messages).Payload, want)
		}
	})
	t.Run("move", func(t *testing.T) {
		publish := func(body string) { client.PublishConfirmed(t, conn, "orders", body) }
		sent := writeDirect(t, writer, publish)
		admin.MoveSays(t, writer, "orders -to-group billing", 0, fmt.Sprintf("offset 0, %d waiting", len(sent)))
		sent = append(sent, writeDirect(t, writer, publish)...)
		client.AwaitAppended(t, reader, "orders", int64(len(sent)))
		client.ExpectFetched(t, reader, "orders", 0, sent)
		admin.MoveSays(t, reader, "orders -from-group billing", 0, "is moved back")
		client.ExpectConsumed(t, client.DialAMQP(t, c.Nodes[0]), "orders", sent)
	})
	t.Run("on and off", func(t *testing.T) { switchUnderLoad(t, writer, reader) })
	admin.LoginSays(t, reader, "tier check", 0, "the bucket is sound")
	t.Run("failing merges", func(t *testing.T) { expectFailingMergesShown(t, c, bucket) })
}

// expectFailingMergesShown makes the merges of two nodes fail, of which at most one leads.
func expectFailingMergesShown(t *testing.T, c *harness.Cluster, bucket string) {
	objects := filepath.Join(packsIn(bucket)[0], "..", "..", "..", "objects")
	await(t, "a file in the place of the objects", func() error {
		return errors.Join(os.RemoveAll(objects), os.WriteFile(objects, nil, 0o600))
	})
	for _, b := range c.Nodes[1:] {
		admin.CommandSays(t, b, "topic create "+b.Name+" remote.write=direct", 0)
		writeDirect(t, b, producerOf(t, b, b.Name))
		admin.CommandSays(t, b, "topic set "+b.Name+" remote.write=local", 0)
	}
	for _, b := range c.Nodes[1:] {
		admin.AwaitAPI(t, c.Nodes[0], "overview", `"node":"`+b.Name+`","problem":"Records that are due`)
	}
	admin.LoginSays(t, c.Nodes[0], "tier status", 1, "KiB to be deleted", "(on node ")
}

func switchUnderLoad(t *testing.T, writer, reader *harness.Broker) {
	client.CreateTopic(t, writer, "views", 1)
	producer, ended := client.UncompressedKafka(t, writer), make(chan error, 1)
	var sent []string
	var stop atomic.Bool
	go func() {
		var err error
		for err == nil && !stop.Load() {
			sent = append(sent, largeBody(len(sent)))
			err = producer.ProduceSync(t.Context(), client.Record("views", 0, sent[len(sent)-1])).FirstErr()
		}
		ended <- err
	}()
	awaitWrites := func(string) {
		_, before := client.Bounds(t, writer, "views")
		await(t, "three more records", func() error {
			if _, end := client.Bounds(t, writer, "views"); end[0] < before[0]+3 {
				return fmt.Errorf("the topic ends at %d", end[0])
			}
			return nil
		})
	}
	for range 2 {
		admin.CommandSays(t, writer, "topic set views remote.write=direct", 0)
		writeDirect(t, writer, awaitWrites)
		admin.CommandSays(t, reader, "topic set views remote.write=local", 0)
		awaitWrites("")
	}
	stop.Store(true)
	must(t, client.Arrival(t, ended))
	client.AwaitAppended(t, reader, "views", int64(len(sent)))
	client.ExpectFetched(t, reader, "views", 0, sent)
}

func TestANodeSaysWhichWayTheBytesOfATopicTook(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true, Env: packing(t.TempDir())})
	admin.CommandSays(t, b, "topic create clicks remote.write=direct", 0)
	send := producerOf(t, b, "clicks")
	send("small")
	send(strings.Repeat(".", 1000))
	writeDirect(t, b, send)
	admin.CommandSays(t, b, "topic show clicks", 0, "direct; an upload takes", "the batches had less than", "got too few bytes")
	for _, name := range []string{`direct_bytes_total{way="direct"}`, `direct_bytes_total{way="quiet_node"}`, "pack_seconds_count"} {
		if admin.Metric(b, "polylog_tier_"+name) == 0 {
			t.Errorf("%s is 0", name)
		}
	}
}

func TestDirectWritesAreConfirmedWhileTheBucketFails(t *testing.T) {
	t.Parallel()
	bucket := t.TempDir()
	b := harness.Start(t, harness.Options{Alone: true, Env: packing(bucket)})
	conn := client.DialAMQP(t, b)
	client.Declare(t, client.OpenChannel(t, conn), "jobs", directQueue)
	admin.LoginSays(t, b, "tier snapshot", 0)
	rounds, err := filepath.Glob(filepath.Join(bucket, "*", "round"))
	must(t, err)
	// A file in the place of the packs' folder makes only their uploads fail.
	must(t, os.WriteFile(filepath.Join(filepath.Dir(rounds[0]), "packs"), nil, 0o600))
	client.PublishConfirmed(t, conn, "jobs", largeBody(0))
	client.ExpectConsumed(t, conn, "jobs", []string{largeBody(0)})
	admin.LoginSays(t, b, "tier status", 1, "direct topics are written through the log")
	admin.AwaitAPI(t, b, "overview", "Direct topics are written through the log")
	admin.CommandSays(t, b, "topic show jobs", 0, "no writes are direct, because this node may not or cannot upload; see 'polylog tier status'")
}

func TestDirectWritesAreConfirmedWhileTheBucketHangs(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer silent.Close()
	b := harness.Start(t, harness.Options{Alone: true, Env: packing("s3://records",
		"POLYLOG_TIER_ENDPOINT=http://"+silent.Addr().String(), "POLYLOG_TIER_ACCESS_KEY=id", "POLYLOG_TIER_SECRET_KEY=not-a-key")})
	admin.CommandSays(t, b, "topic create clicks remote.write=direct", 0)
	sent, produce := client.Bodies("click", 3, 8<<10), producerOf(t, b, "clicks")
	for _, body := range sent {
		produce(body)
	}
	client.ExpectFetched(t, b, "clicks", 0, sent)
	if n := admin.Metric(b, "polylog_tier_fallback_bytes_total"); n < 3*8<<10 {
		t.Errorf("%v bytes have fallen back", n)
	}
}

func TestDirectTopicsAreRestored(t *testing.T) {
	t.Parallel()
	for _, from := range []string{"backup", "bucket"} {
		t.Run(from, func(t *testing.T) {
			t.Parallel()
			env := append(packing(t.TempDir()), fixedGap)
			b := harness.Start(t, harness.Options{Alone: true, Env: env})
			o := admin.NewOperator(t, b).WithSettings(env)
			admin.CommandSays(t, b, "topic create clicks remote.write=direct", 0)
			sent := writeDirect(t, b, producerOf(t, b, "clicks"))
			if from == "backup" {
				o.Follow("Make a backup")
				o.Follow("Restore a single node")
			} else {
				admin.LoginSays(t, b, "tier snapshot", 0)
				must(t, errors.Join(b.Kill(), os.RemoveAll(b.Dir), os.Mkdir(b.Dir, 0o700)))
				o.Run(b, restoreCommand)
				must(t, b.Start())
			}
			produce := producerOf(t, b, "clicks")
			produce(largeBody(-1))
			admin.CommandSoonSays(t, b, "topic show clicks", "no writes are direct, because the broker does not own the bucket")
			admin.AwaitMetric(t, "polylog_tier_uploaded_bytes_total", 0, b)
			expectAfterGap := func(later ...string) {
				t.Helper()
				got, want := client.FetchAll(t, b, "clicks"), slices.Concat(sent, later)
				if len(got) != len(want) {
					t.Fatalf("got %d records, want %d", len(got), len(want))
				}
				for i, r := range got {
					offset := int64(i)
					if i >= len(sent) {
						offset += 1 << 24 // restore.offset_gap
					}
					if r.Offset != offset || string(r.Value) != want[i] {
						t.Fatalf("got %.20q at offset %d, want %.20q at %d", r.Value, r.Offset, want[i], offset)
					}
				}
			}
			expectAfterGap(largeBody(-1))
			admin.LoginSays(t, b, "tier adopt -replace", 0)
			admin.LoginSays(t, b, "tier status", 0, "owner this broker")
			expectAfterGap(append([]string{largeBody(-1)}, writeDirect(t, b, produce)...)...)
		})
	}
}

func TestALostPackIsAnErrorUntilItIsGivenUp(t *testing.T) {
	t.Parallel()
	bucket := t.TempDir()
	b := harness.Start(t, harness.Options{Alone: true, Env: packing(bucket)})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	queues := []string{"jobs", "audit"}
	for _, name := range queues {
		client.Declare(t, ch, name, directQueue)
		must(t, ch.QueueBind(name, "", "amq.fanout", false, nil))
	}
	must(t, ch.Confirm(false))
	awaitFirstSweep(t, b)
	var older []string
	publish := func(body string) {
		older = packsIn(bucket)
		client.NewConfirmer(t, ch).Sends("amq.fanout", "", amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(body)}, true)
	}
	sent := writeDirect(t, b, publish)
	at := len(sent) - 1
	lost := slices.DeleteFunc(packsIn(bucket), func(name string) bool { return slices.Contains(older, name) })[0]
	sent = append(sent[:at], writeDirect(t, b, publish)...)
	admin.CommandSays(t, b, "topic show jobs", 0, "KiB in packs")
	admin.LoginSays(t, b, "tier status", 0, "KiB in packs")
	backup := t.TempDir()
	admin.CommandSays(t, b, "backup "+backup, 0, "are only in the bucket")
	if out, _ := admin.RunCommand(t, harness.Command{Args: []string{"restore", "-data", t.TempDir(), backup}}); !strings.Contains(out, "polylog tier check") {
		t.Errorf("the restore does not say that the bucket may lack records: %s", out)
	}
	admin.LoginSays(t, b, "tier snapshot", 0)
	must(t, errors.Join(b.Stop(), os.Remove(lost)))
	admin.CheckLog(t, b)
	out, _ := admin.RunCommand(t, harness.Command{Args: []string{"tier", "restore", "-set", "tier.url=" + bucket, t.TempDir()}})
	must(t, client.ExpectText(out, "the bucket lacks 1 of the 2 objects"))

	must(t, b.Start())
	fetcher := client.Fetcher(t, b)
	await(t, "a storage error", func() error {
		if rs, err := client.FetchOn(t.Context(), fetcher, "jobs", map[int32]int64{0: int64(at)}); !errors.Is(err, kerr.KafkaStorageError) {
			return fmt.Errorf("%d records, %w", len(rs), err)
		}
		return nil
	})
	admin.AwaitMetric(t, "polylog_tier_missing_objects", 1, b)
	name, offsets := strings.TrimPrefix(lost, bucket+"/"), fmt.Sprintf("offsets %d to %d of ", at, at)
	admin.LoginSays(t, b, "tier check", 1, name+" missing "+offsets+`"jobs"`, offsets+`"audit"`, "missing or damaged: 1 object")
	admin.LoginSays(t, b, "tier give-up "+name, 0, "deleted 1 record at "+offsets+`"jobs"`, "deleted 1 record at "+offsets+`"audit"`)
	admin.AwaitMetric(t, "polylog_tier_objects", 2, b)
	admin.LoginSays(t, b, "tier check", 0, "the bucket is sound")
	for _, name := range queues {
		client.ExpectConsumed(t, client.DialAMQP(t, b), name, sent)
	}
}

func TestNoPackRemainsOfMergedAndDeletedRecords(t *testing.T) {
	t.Parallel()
	bucket := t.TempDir()
	b := harness.Start(t, harness.Options{Alone: true, Env: packing(bucket, "POLYLOG_TIER_KEEP=1s", "POLYLOG_TIER_SNAPSHOT_INTERVAL=0")})
	var sent []string
	for _, name := range []string{"deleted", "kept"} {
		admin.CommandSays(t, b, "topic create "+name+" remote.write=direct", 0)
		sent = writeDirect(t, b, producerOf(t, b, name))
	}
	admin.CommandSays(t, b, "topic delete deleted", 0)
	await(t, "the packs to go", func() error {
		if left := packsIn(bucket); len(left) > 0 {
			return fmt.Errorf("%q are left", left)
		}
		return nil
	})
	client.ExpectFetched(t, b, "kept", 0, sent)
	admin.CommandSays(t, b, "trace order-7 -json -count 10000", 0, fmt.Sprintf(`"offset":%d`, len(sent)-1))
}

// newestFormat returns the highest version in the headers of a stopped node's files of one kind.
func newestFormat(t *testing.T, b *harness.Broker, magic string) (version uint32) {
	must(t, filepath.WalkDir(b.Dir, func(name string, d os.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(name)
		if len(data) >= 12 && string(data[:8]) == magic {
			version = max(version, binary.LittleEndian.Uint32(data[8:]))
		}
		return err
	}))
	return version
}

func TestOnlyADirectWriteStoresTheFormatsForRemoteRefs(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true, Env: packing(t.TempDir(), "POLYLOG_STORAGE_SEGMENT_BYTES=1MiB")})
	expectFormats := func(ofStubs bool) {
		t.Helper()
		must(t, b.Stop())
		if segment, checkpoint := newestFormat(t, b, "PLOGSEG1"), newestFormat(t, b, "PLOGCKP1"); (segment >= 4) != ofStubs || (checkpoint >= 3) != ofStubs {
			t.Errorf("the segments have version %d, and the checkpoints %d", segment, checkpoint)
		}
	}
	admin.CommandSays(t, b, "topic create tiered remote.storage.enable=true", 0)
	admin.CommandSays(t, b, "topic create clicks remote.write=direct", 0)
	producerOf(t, b, "tiered")(largeBody(0))
	producerOf(t, b, "clicks")("small")
	expectFormats(false)
	must(t, b.Start())
	writeDirect(t, b, producerOf(t, b, "clicks"))
	expectFormats(true)
}

func TestImportsAndDefinitionsCarryDirectWrites(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true, Env: packing(t.TempDir())})
	admin.CallAPI(t, b.HTTP, "POST polylog/imports/%2F/topic", `{"name":"old","source":"s","partitions":1,"settings":{"remote.write":"direct"}}`)
	admin.CallAPI(t, b.HTTP, "POST definitions/%2F", `{
		"queues": [{"name":"jobs","durable":true,"arguments":{"x-remote-write":"direct"}}, {"name":"short","durable":true}],
		"policies": [{"name":"p","pattern":"^short","definition":{"remote-write":"direct","max-length":5}}]}`)
	admin.AwaitAPI(t, b, "definitions", `"x-remote-write":"direct"`, `"remote-write":"direct"`)
	admin.CommandSoonSays(t, b, "topic show old", "remote.write=direct")
	admin.CommandSoonSays(t, b, "topic show short", "no writes are direct, because the queue has a length limit")
}

func TestTheComposeFileShowsADirectTopic(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../deploy/compose-tiered.yml")
	must(t, err)
	commands := regexp.MustCompile(`exec polylog polylog (.*)`).FindAllStringSubmatch(string(text), -1)
	b := harness.Start(t, harness.Options{Alone: true, Env: packing(t.TempDir())})
	awaitFirstSweep(t, b)
	admin.LoginSays(t, b, commands[0][1], 0)
	writeDirect(t, b, producerOf(t, b, "clicks"))
	admin.LoginSays(t, b, commands[1][1], 0, "KiB in packs")
}
