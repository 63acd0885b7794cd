package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// A consumer has read records that a power loss takes back, and others get their offsets. It is
// told, and reads those too. Neither a clean stop nor a crash with sync.policy always is a loss.
func TestAConsumerLearnsOfALostTail(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var b *broker
	var reachable atomic.Value // the address that the consumer is led to
	disk := vfs.NewMem()
	start := func(policy string, wantEpoch int32) {
		t.Helper()
		c := configure(t, settings{"data": "/data", "sync.policy": policy, "sync.interval": "1m", "storage.segment_bytes": "8MiB"})
		if b = launch(t, Options{Config: c, fs: disk}); b.views.epochs.Current() != wantEpoch {
			t.Fatalf("the epoch is %d, want %d", b.views.epochs.Current(), wantEpoch)
		}
	}
	loseThePower := func() {
		disk = disk.Crash(vfs.CrashPlan{Kind: vfs.DropUnsynced})
		_ = b.end() // its disk is gone
	}
	// The records are large enough to be streamed to the consumer.
	write := func(names string) {
		t.Helper()
		c, err := kgo.NewClient(kgo.SeedBrokers(b.Addresses()["kafka"]), kgo.AllowAutoTopicCreation(), kgo.ProducerBatchCompression(kgo.NoCompression()))
		must(err)
		defer c.Close()
		for _, name := range []byte(names) {
			must(c.ProduceSync(ctx, &kgo.Record{Topic: "t", Value: bytes.Repeat([]byte{name}, 40<<10)}).FirstErr())
		}
		reachable.Store(b.Addresses()["kafka"])
	}
	newConsumer := func() *kgo.Client {
		c, err := kgo.NewClient(kgo.ConsumeTopics("t"), kgo.FetchMaxPartitionBytes(4<<20), kgo.AlwaysRetryEOF(),
			kgo.MetadataMinAge(20*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }),
			kgo.SeedBrokers(b.Addresses()["kafka"]), kgo.Dialer(func(ctx context.Context, network, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, network, reachable.Load().(string))
			}))
		must(err)
		t.Cleanup(c.Close)
		return c
	}
	expect := func(c *kgo.Client, want string) {
		t.Helper()
		var got string
		for len(got) < len(want) && ctx.Err() == nil {
			fetches := c.PollFetches(ctx)
			if loss, is := errors.AsType[*kgo.ErrDataLoss](fetches.Err()); is {
				got += fmt.Sprintf("back from %d to %d ", loss.ConsumedTo, loss.ResetTo)
			}
			fetches.EachRecord(func(r *kgo.Record) { got += fmt.Sprintf("%c%d ", r.Value[0], r.LeaderEpoch) })
		}
		if got != want {
			t.Fatalf("the consumer got %q, want %q", got, want)
		}
	}

	start("always", 0)
	write("a")
	loseThePower()
	start("interval", 0)
	must(b.end())
	start("interval", 0)
	write("bc")
	consumer := newConsumer()
	expect(consumer, "a0 b0 c0 ")
	reachable.Store("")
	loseThePower()
	start("os", 1)
	write("def")
	expect(consumer, "back from 3 to 1 d1 e1 f1 ")
	must(b.store.Sync(ctx))
	reachable.Store("")
	loseThePower()
	start("always", 2)
	write("g")
	expect(consumer, "g2 ")
	expect(newConsumer(), "a0 d1 e1 f1 g2 ")
	loseThePower()
	start("always", 2)
}

// The node must come up, because only its consumers can make room.
func TestANewEpochBeginsOnAFullDisk(t *testing.T) {
	t.Parallel()
	const partitions = 600 // more than one transaction takes
	disk := vfs.NewMem()
	c := configure(t, settings{"data": "/data", "sync.policy": "interval", "storage.segment_bytes": "8MiB"})
	b, spec := launch(t, Options{Config: c, fs: disk}), aTopic("orders")
	spec.Partitions = partitions
	orders, err := b.views.topics.Create(t.Context(), spec)
	if err != nil {
		t.Fatal(err)
	}
	for _, sh := range orders.Shards {
		appendRecord(t, b.store, sh, time.Now())
	}
	disk.SetCapacity(24 << 20)
	builder := record.NewBuilder()
	builder.Append(time.Now().UnixMilli(), nil, make([]byte, 32<<10), nil)
	batch, err := builder.Build()
	fill := func() (appended int) {
		for ; err == nil; appended++ {
			_, err = b.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(orders.Shards[0], batch)}})
		}
		if !errors.As(err, new(*logstore.DiskFullError)) {
			t.Fatal(err)
		}
		err = nil
		return appended - 1
	}
	fill()
	disk = disk.Crash(vfs.CrashPlan{Kind: vfs.KeepAll})
	_ = b.end() // its disk is gone
	// Sealing the segments that the crash left open gives room back, so it is done beforehand.
	// The limit is lifted for that, because the checkpoint that Close writes may not fit otherwise.
	disk.SetCapacity(-1)
	sealer, err := logstore.Open(logstore.Options{Dir: "/data", FS: disk, SegmentBytes: 8 << 20})
	if err == nil {
		err = sealer.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	disk.SetCapacity(disk.Used())
	b = launch(t, Options{Config: c, fs: disk})
	if h, capacity := b.views.epochs.Of(orders.Shards[partitions-1]), fill(); h.At(0) != 0 || h.At(1) != 1 || capacity > 0 {
		t.Errorf("the history is %+v, and there was room for %d records", h, capacity)
	}
}
