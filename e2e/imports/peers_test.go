package imports_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// These tests import from the real brokers, which scripts/peers.sh installs, under load and kills.

func startPeer(t *testing.T, launch func(...string) (*harness.Peer, error), config ...string) *harness.Peer {
	seed.Soak(t)
	p, err := launch(config...)
	must(t, err)
	t.Cleanup(func() { must(t, p.Close()) })
	t.Log(p.Name, p.Version)
	return p
}

// spawnImport runs an import as a process, and returns the function that kills it.
func spawnImport(t *testing.T, b *harness.Broker, line string) (kill func()) {
	binary, err := harness.Binary()
	must(t, err)
	cmd := exec.CommandContext(t.Context(), binary, strings.Fields("import "+line+" -http "+b.HTTP)...)
	must(t, cmd.Start())
	return func() {
		must(t, cmd.Process.Kill())
		cmd.Wait() // it was killed, or has met the broker's absence at its start
	}
}

// followWithKills runs an import with -follow as a process, and kills it and the broker in turn.
func followWithKills(t *testing.T, b *harness.Broker, line string, kills int) {
	random := seed.Rand(t)
	aWhile := func() { time.Sleep(time.Duration(500+random.IntN(1500)) * time.Millisecond) }
	for range kills {
		kill := spawnImport(t, b, line+" -follow")
		aWhile()
		must(t, errors.Join(b.Kill(), b.Start()))
		aWhile()
		kill()
	}
}

// keepWriting calls write with 0, 1, 2 and so on, until the function that it returns is called.
// That function returns the number of calls.
func keepWriting(t *testing.T, write func(round int) error) (stop func() int) {
	ctx, cancel := context.WithCancel(t.Context())
	var rounds int
	var writing sync.WaitGroup
	writing.Go(func() {
		for ; ctx.Err() == nil; rounds++ {
			if err := write(rounds); err != nil {
				t.Error(err)
				return
			}
			time.Sleep(50 * time.Millisecond) // bounds the load
		}
	})
	stop = func() int {
		cancel()
		writing.Wait()
		return rounds
	}
	t.Cleanup(func() { stop() })
	return stop
}

// readAsGroup reads n records as a member of a group, commits them, and counts them by their place.
func (s *kafkaBroker) readAsGroup(group, topic string, n int, seen map[[2]int64]int) {
	c := s.client(kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
	defer c.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*patience)
	defer cancel()
	for n > 0 {
		rs := c.PollRecords(ctx, n).Records()
		must(s.t, errors.Join(ctx.Err(), c.CommitRecords(ctx, rs...)))
		for _, r := range rs {
			seen[[2]int64{int64(r.Partition), r.Offset}]++
		}
		n -= len(rs)
	}
}

// compacted writes 50 keys 20 times, waits until Kafka has compacted them, and returns the records
// left.
func (s *kafkaBroker) compacted(topic string) (left int) {
	s.create(topic, 1, "cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0.001")
	writer := s.client(kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	var rs []*kgo.Record
	for i := range 1000 {
		rs = append(rs, &kgo.Record{Topic: topic, Key: fmt.Append(nil, i*i%101%50), Value: fmt.Append(nil, i)})
	}
	client.Produce(s.t, writer, rs...)
	await(s.t, "Kafka's cleaner", func() error {
		roll := &kgo.Record{Topic: topic, Key: fmt.Append(nil, time.Now().UnixNano()), Value: []byte("closes a segment")}
		client.Produce(s.t, writer, roll)
		c := s.client(kgo.ConsumeTopics(topic))
		defer c.Close()
		left = 0
		for last := int64(-1); last < roll.Offset; {
			c.PollFetches(s.t.Context()).EachRecord(func(r *kgo.Record) { left, last = left+1, r.Offset })
		}
		if left >= len(rs) {
			time.Sleep(200 * time.Millisecond)
			return errors.New("nothing is compacted")
		}
		return nil
	})
	return left
}

func TestRealKafkaMovesIn(t *testing.T) {
	peer := startPeer(t, harness.LaunchKafka, "log.cleaner.backoff.ms=200", "transaction.state.log.num.partitions=1")
	b := harness.Start(t, harness.Options{Env: []string{"POLYLOG_GROUP_INITIAL_DELAY=0s"}})
	there, here, line := newKafkaBroker(t, peer.Address), newKafkaBroker(t, b.Kafka), "kafka "+peer.Address
	writer := there.client()
	// A partition begins at the offset that its first segment is named after.
	must(t, os.Mkdir(filepath.Join(peer.Dir, "far-0"), 0o755))
	must(t, os.WriteFile(filepath.Join(peer.Dir, "far-0", "00000000005000000000.log"), nil, 0o644))
	there.create("far", 1)
	far := importedRecords("far", 0, 100)
	if client.Produce(t, writer, far...); far[0].Offset != 5_000_000_000 {
		t.Fatalf("the source begins at offset %d", far[0].Offset)
	}
	there.create("payments", 1)
	there.transact("payments", 50, kgo.TryAbort, kgo.TryCommit, kgo.TryAbort, kgo.TryCommit, kgo.TryAbort)
	left := there.compacted("profiles")
	there.create("orders", 3)
	const perRound = 200
	stop := keepWriting(t, func(round int) error {
		return writer.ProduceSync(context.Background(), importedRecords("orders", int32(round%3), perRound)...).FirstErr()
	})

	importSays(t, b, line+" -dry-run", 0, "far 1 100 created")
	followWithKills(t, b, line, 3)
	follower, seen := startImport(t, b, line+" -follow"), map[[2]int64]int{}
	there.readAsGroup("billing", "orders", 1234, seen)
	await(t, "the group's offsets", func() error { return follower.says(`group "billing" has no members at the source`) })
	here.readAsGroup("billing", "orders", 1234, seen)
	follower.cancel()
	follower.ends(t, 0)
	importSays(t, b, line+" -finish", 1, "is still written at the source")
	written := stop() * perRound
	importSays(t, b, line+" -finish", 0, "far 1 5,000,000,100 5,000,000,100 0 100 finished")
	if here.readAsGroup("billing", "orders", written-2*1234, seen); len(seen) != written {
		t.Errorf("the group has read %d of %d records, and others twice", len(seen), written)
	}
	for topic, n := range map[string]int{"far": 100, "payments": 100, "profiles": left, "orders": written} {
		there.wantSame(here, topic, n)
	}
	must(t, b.Stop())
	admin.CheckLog(t, b)
	t.Logf("%d records under load, %d left of the compacted topic", written, left)
}

func startSourceRabbitMQ(t *testing.T, config ...string) (rabbitSide, *harness.Peer) {
	api, err := harness.FreePort()
	must(t, err)
	peer := startPeer(t, harness.LaunchRabbitMQ, append(config, "management.tcp.ip = 127.0.0.1", fmt.Sprint("management.tcp.port = ", api))...)
	return rabbitSide{t, peer.Address, fmt.Sprint("127.0.0.1:", api)}, peer
}

func TestRealRabbitMQMovesIn(t *testing.T) {
	there, _ := startSourceRabbitMQ(t)
	b := harness.Start(t, harness.Options{})
	importFromRabbitMQ(t, there, b)

	const perRound, kills = 200, 3
	ch, line := there.channel(), "rabbitmq http://mover:"+sourcePassword+"@"+there.http+" -queues jobs -definitions=false"
	stop := keepWriting(t, func(round int) error { return publishNumbered(ch, "jobs", round*perRound, (round+1)*perRound) })
	followWithKills(t, b, line, kills)
	written := stop() * perRound
	last := startImport(t, b, line+" -finish")
	last.ends(t, 0)

	repeats := wantAllInOrder(t, b, written)
	if repeats > kills*2000 {
		t.Errorf("%d messages have come twice", repeats)
	}
	t.Logf("%d messages under load, %d repeats after %d kills of each side\n%s", written, repeats, kills, &last.out)
}

func TestRealMosquittoMovesInUnderKills(t *testing.T) {
	peer, b := startPeer(t, harness.LaunchMosquitto, "max_queued_messages 0"), harness.Start(t, harness.Options{Env: harness.AnonymousLocal()})
	const before, perRound = 40_000, 20
	there := client.DialPaho(t, &harness.Broker{MQTT: peer.Address}, "nothing")
	payload := func(i int) []byte { return fmt.Appendf(nil, "%02000d", i) }
	write := func(from, to int) (err error) {
		for i := from; i < to && err == nil; i++ {
			_, err = there.Publish(context.Background(), &paho.Publish{Topic: fmt.Sprint("fleet/", i), Payload: payload(i), QoS: 1, Retain: true})
		}
		return err
	}
	must(t, write(0, before))
	stop := keepWriting(t, func(round int) error { return write(before+round*perRound, before+(round+1)*perRound) })
	imported := func() int {
		var page struct {
			Total int `json:"total_count"`
		}
		must(t, json.Unmarshal([]byte(admin.CallAPI(t, b.HTTP, "GET polylog/retained/%2F?page=1&page_size=1", ``)), &page))
		return page.Total
	}
	// awaitMore lets the next kill fall into the copy.
	awaitMore := func() {
		was := imported()
		await(t, "further retained messages", func() error {
			if imported() <= was {
				return fmt.Errorf("there are still %d", was)
			}
			return nil
		})
	}
	line := "mosquitto " + peer.Address + " -passwords " + fileWith(t, client.MosquittoPasswords)
	kill := spawnImport(t, b, line)
	awaitMore()
	must(t, errors.Join(b.Kill(), b.Start()))
	awaitMore()
	kill()
	partial := imported()
	if partial >= before {
		t.Fatal("the copy was complete before the kills")
	}
	importSays(t, b, line, 0, "users 2 2") // the source is still written
	written := before + stop()*perRound
	importSays(t, b, line, 0, "users 2 2")
	must(t, errors.Join(b.Kill(), b.Start()))

	here, seen := client.DialPaho(t, b, "nothing"), map[string]bool{}
	go here.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "fleet/#", QoS: 2}}}) // the messages tell
	for range written {
		m := client.Arrival(t, here.Messages)
		i, err := strconv.Atoi(strings.TrimPrefix(m.Topic, "fleet/"))
		if err != nil || seen[m.Topic] || m.QoS != 1 || !m.Retain || !bytes.Equal(m.Payload, payload(i)) {
			t.Fatalf("%s has come twice or changed", m.Topic)
		}
		seen[m.Topic] = true
	}
	if n := imported(); n != written {
		t.Errorf("there are %d retained messages, and %d at the source", n, written)
	}
	t.Logf("%d retained messages, of which %d were here after the kills", written, partial)
}

func TestRealMosquittoMovesIn(t *testing.T) {
	importFromMosquitto(t, startPeer(t, harness.LaunchMosquitto, "max_queued_messages 0").Address, harness.Start(t, harness.Options{}), 5000)
}
