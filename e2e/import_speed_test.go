package e2e

import (
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// These tests print the rates of polylog import, and of the source's own tool on the same messages into
// the same broker. They need an idle machine:
//
//	POLYLOG_SOAK=1 go test -v -run ImportSpeed ./e2e

const speedBytes = 1000

// speedCount returns n, or a fiftieth with -short.
func speedCount(n int64) int64 {
	if testing.Short() {
		return n / 50
	}
	return n
}

// logRate waits until count returns n. The time begins when the first messages are there, so that a
// tool's start does not count against it.
func logRate(t *testing.T, tool string, n int64, count func() int64) {
	var began time.Time
	var first int64
	for late := time.Now().Add(5 * time.Minute); ; time.Sleep(20 * time.Millisecond) {
		now := count()
		if first == 0 {
			began, first = time.Now(), now
		}
		if now >= n {
			t.Logf("%s: %.0f messages a second", tool, float64(n-first)/time.Since(began).Seconds())
			return
		}
		if time.Now().After(late) {
			t.Fatalf("%s has brought %d of %d messages", tool, now, n)
		}
	}
}

// logImportRate counts the command's whole time.
func logImportRate(t *testing.T, b *harness.Broker, line string, n int64) {
	began := time.Now()
	importSays(t, b, line, 0)
	t.Logf("polylog import: %.0f messages a second", float64(n)/time.Since(began).Seconds())
}

func TestImportSpeedBesideMirrorMaker(t *testing.T) {
	peer, b, n := startPeer(t, harness.LaunchKafka), harness.Start(t, harness.Options{Alone: true}), speedCount(1_000_000)
	there, here := newKafkaSide(t, peer.Address), newKafkaSide(t, b.Kafka)
	there.create("load", 4)
	writer := there.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	for range n / 1000 {
		rs := make([]*kgo.Record, 1000)
		for i := range rs {
			rs[i] = &kgo.Record{Topic: "load", Partition: int32(i % 4), Value: make([]byte, speedBytes)}
			rand.Read(rs[i].Value)
		}
		produce(t, writer, rs...)
	}
	count := func(topic string) (sum int64) {
		ends, _ := here.ListEndOffsets(t.Context()) // of all topics, since this one may not exist yet
		for _, end := range ends[topic] {
			sum += max(end.Offset, 0)
		}
		return sum
	}
	if logImportRate(t, b, "kafka "+peer.Address+" -topics load", n); count("load") != n {
		t.Fatalf("the import has brought %d of %d records", count("load"), n)
	}

	t.Setenv("_JAVA_OPTIONS", "-XX:TieredStopAtLevel=4") // the harness saves the optimizing compiler
	settings := []string{
		"clusters=old,new", "old.bootstrap.servers=" + peer.Address, "new.bootstrap.servers=" + b.Kafka, "old->new.enabled=true",
		"old->new.topics=load", "tasks.max=4", "emit.heartbeats.enabled=false", "new.producer.batch.size=262144", "replication.factor=1",
	}
	for _, side := range []string{"", "old.", "new."} {
		settings = append(settings, side+"plugin.discovery=service_load", side+"scheduled.rebalance.max.delay.ms=0")
		for _, own := range []string{"checkpoints.topic", "heartbeats.topic", "offset-syncs.topic", "offset.storage", "status.storage", "config.storage"} {
			settings = append(settings, side+own+".replication.factor=1")
		}
	}
	mirror, err := harness.LaunchKafkaProgram("org.apache.kafka.connect.mirror.MirrorMaker", settings...)
	must(t, err)
	t.Cleanup(func() { must(t, mirror.Close()) })
	logRate(t, "MirrorMaker 2", n, func() int64 { return count("old.load") })
}

func TestImportSpeedBesideTheShovel(t *testing.T) {
	there, b, n := startRabbitMQ(t, "# plugin rabbitmq_shovel"), harness.Start(t, harness.Options{Alone: true}), speedCount(200_000)
	ch, body := there.furnish(map[string]amqp.Table{"first": nil, "second": nil}), make([]byte, speedBytes)
	rand.Read(body)
	for _, queue := range []string{"first", "second"} {
		for range n - 1 {
			must(t, ch.Publish("", queue, false, false, amqp.Publishing{Body: body, DeliveryMode: amqp.Persistent}))
		}
		must(t, publishNumbered(ch, queue, 0, 1))
	}
	logImportRate(t, b, "rabbitmq http://mover:"+sourcePassword+"@"+there.http+" -queues first", n)
	ch = rabbitSide{t, b.AMQP, b.HTTP}.channel()
	if int64(ready(t, ch, "first")) != n {
		t.Fatal("the import has not brought all messages")
	}
	there.put("parameters/shovel/shop/out", fmt.Sprintf(
		`{"value":{"src-uri":"amqp:///shop","src-queue":"second","dest-uri":"amqp://mover:%s@%s/shop","dest-queue":"second"}}`, sourcePassword, b.AMQP))
	logRate(t, "the shovel", n, func() int64 { return int64(ready(t, ch, "second")) })
}
