package imports_test

import (
	"crypto/rand"
	"fmt"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// These tests compare the rates of polylog import, and of the source's own tool on the same
// messages into the same broker. They need an idle machine:
//
//	POLYLOG_SOAK=1 go test -v -run ImportSpeedBeside ./e2e/imports

const speedBytes = 1000

// speedCount returns n, or a fiftieth with -short.
func speedCount(n int64) int64 {
	if testing.Short() {
		return n / 50
	}
	return n
}

// rateOf waits until count returns n. The time begins when the first messages are there, so that a
// tool's start does not count against it.
func rateOf(t *testing.T, tool string, n int64, count func() int64) float64 {
	var began time.Time
	var first int64
	for late := time.Now().Add(5 * time.Minute); ; time.Sleep(20 * time.Millisecond) {
		now := count()
		if first == 0 {
			began, first = time.Now(), now
		}
		if now >= n {
			return float64(n-first) / time.Since(began).Seconds()
		}
		if time.Now().After(late) {
			t.Fatalf("%s has brought %d of %d messages", tool, now, n)
		}
	}
}

// importMemoryMax bounds the command's resident memory, which must not follow the backlog.
const importMemoryMax = 200 << 20

// importRate runs the command as a process, and counts its whole time.
func importRate(t *testing.T, b *harness.Broker, line string, n int64) float64 {
	binary, err := harness.Binary()
	must(t, err)
	cmd, began := exec.CommandContext(t.Context(), binary, strings.Fields("import "+line+" -http "+b.HTTP)...), time.Now()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v:\n%s", err, out)
	}
	took := time.Since(began)
	peak := cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss
	if runtime.GOOS != "darwin" { // which counts bytes
		peak <<= 10
	}
	t.Logf("the command took %v, %v of processor time and %d MiB", took, cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime(), peak>>20)
	if used, err := b.Usage(); err == nil {
		t.Logf("the broker has used %+v", used)
	}
	if peak > importMemoryMax {
		t.Error("that is too much memory")
	}
	return float64(n) / took.Seconds()
}

func wantFaster(t *testing.T, ours float64, tool string, n int64, count func() int64) {
	theirs := rateOf(t, tool, n, count)
	t.Logf("polylog import: %.0f messages a second; %s: %.0f; ratio %.2f", ours, tool, theirs, ours/theirs)
	if ours <= theirs && !testing.Short() {
		t.Error("the import is not faster")
	}
}

func TestImportSpeedBesideMirrorMaker(t *testing.T) {
	peer, b, n := startPeer(t, harness.LaunchKafka), harness.Start(t, harness.Options{Alone: true}), speedCount(1_000_000)
	there, here := newKafkaBroker(t, peer.Address), newKafkaBroker(t, b.Kafka)
	there.create("load", 4)
	writer := there.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	for range n / 1000 {
		rs := make([]*kgo.Record, 1000)
		for i := range rs {
			rs[i] = &kgo.Record{Topic: "load", Partition: int32(i % 4), Value: make([]byte, speedBytes)}
			rand.Read(rs[i].Value)
		}
		client.Produce(t, writer, rs...)
	}
	count := func(topic string) (sum int64) {
		ends, _ := here.ListEndOffsets(t.Context()) // of all topics, since this one may not exist yet
		for _, end := range ends[topic] {
			sum += max(end.Offset, 0)
		}
		return sum
	}
	ours := importRate(t, b, "kafka "+peer.Address+" -topics load", n)
	if count("load") != n {
		t.Fatalf("the import has brought %d of %d records", count("load"), n)
	}

	t.Setenv("_JAVA_OPTIONS", "-XX:TieredStopAtLevel=4") // the harness saves the optimizing compiler
	startMirrorMaker(t, "new", "clusters=old,new", "old.bootstrap.servers="+peer.Address, "new.bootstrap.servers="+b.Kafka,
		"old->new.enabled=true", "old->new.topics=load", "tasks.max=4", "new.producer.batch.size=262144")
	wantFaster(t, ours, "MirrorMaker 2", n, func() int64 { return count("old.load") })
}

// startMirrorMaker adds the settings that single nodes need. The clusters are named old and ours.
func startMirrorMaker(t *testing.T, ours string, settings ...string) {
	settings = append(settings, "emit.heartbeats.enabled=false", "replication.factor=1")
	for _, side := range []string{"", "old.", ours + "."} {
		settings = append(settings, side+"plugin.discovery=service_load", side+"scheduled.rebalance.max.delay.ms=0")
		for _, own := range []string{"checkpoints.topic", "heartbeats.topic", "offset-syncs.topic", "offset.storage", "status.storage", "config.storage"} {
			settings = append(settings, side+own+".replication.factor=1")
		}
	}
	mirror, err := harness.LaunchKafkaProgram("org.apache.kafka.connect.mirror.MirrorMaker", settings...)
	must(t, err)
	t.Cleanup(func() { must(t, mirror.Close()) })
}

func TestImportSpeedBesideTheShovel(t *testing.T) {
	there, _ := startSourceRabbitMQ(t, "# plugin rabbitmq_shovel")
	b, n := harness.Start(t, harness.Options{Alone: true}), speedCount(200_000)
	ch, body := there.furnish(map[string]amqp.Table{"first": nil, "second": nil}), make([]byte, speedBytes)
	rand.Read(body)
	for _, queue := range []string{"first", "second"} {
		for range n - 1 {
			must(t, ch.Publish("", queue, false, false, amqp.Publishing{Body: body, DeliveryMode: amqp.Persistent}))
		}
		must(t, publishNumbered(ch, queue, 0, 1))
	}
	ours := importRate(t, b, "rabbitmq http://mover:"+sourcePassword+"@"+there.http+" -queues first -read-by 0-9-1", n)
	ch = rabbitSide{t, b.AMQP, b.HTTP}.channel()
	if int64(client.Ready(t, ch, "first")) != n {
		t.Fatal("the import has not brought all messages")
	}
	there.put("parameters/shovel/shop/out", fmt.Sprintf(
		`{"value":{"src-uri":"amqp:///shop","src-queue":"second","dest-uri":"amqp://mover:%s@%s/shop","dest-queue":"second"}}`, sourcePassword, b.AMQP))
	wantFaster(t, ours, "the shovel", n, func() int64 { return int64(client.Ready(t, ch, "second")) })
}
