package topic

import (
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/internal/packtest"
)

func TestWhichTopicsMoveToTheBucket(t *testing.T) {
	t.Parallel()
	const on = "remote.storage.enable=true"
	for _, c := range []struct {
		spec             Spec
		byDefault, moves bool
		reason           string
	}{
		{},
		{byDefault: true, moves: true},
		{spec: Spec{Config: configOf(on)}, moves: true},
		{spec: Spec{Config: configOf("remote.storage.enable=false")}, byDefault: true},
		{spec: Spec{Config: configOf("cleanup.policy=compact")}, byDefault: true},
		{spec: Spec{Internal: true}, byDefault: true},
		{spec: Spec{Config: configOf(on + ";remote.log.copy.disable=true")}, reason: "remote.log.copy.disable is set"},
		{spec: Spec{Overflow: DropHead}, byDefault: true, reason: "the queue has a length limit"},
		{spec: Spec{DedupWindow: 1, Config: configOf(on)}, reason: "the queue deduplicates"},
	} {
		if moves, reason := c.spec.Preview().Tiering(Defaults{RemoteStorage: c.byDefault}); moves != c.moves || reason != c.reason {
			t.Errorf("%+v: got %v, %q", c, moves, reason)
		}
	}
}

func TestWhichTopicsWriteDirect(t *testing.T) {
	t.Parallel()
	const on = "remote.write=direct"
	for reason, spec := range map[string]Spec{
		"":                               {Config: configOf(on)},
		"remote.storage.enable is false": {Config: configOf(on + ";remote.storage.enable=false")},
		"the topic is compacted":         {Config: configOf(on + ";cleanup.policy=compact")},
		"the topic has route.exchange":   {Config: configOf(on + ";route.exchange=x")},
		"the queue has a length limit":   {Config: configOf(on), Overflow: DropHead},
		"the queue deduplicates":         {Config: configOf(on), DedupWindow: 1},
	} {
		if p := spec.Preview(); p.WritesDirect() != (reason == "") || p.DirectBlocker() != reason {
			t.Errorf("%+v: got %v, %q", spec, p.WritesDirect(), p.DirectBlocker())
		}
	}
}

func TestRemoteStorageNeedsABucket(t *testing.T) {
	t.Parallel()
	c := openCatalog(openStore(t), time.Now)
	_, err := c.Create(t.Context(), Spec{Name: "t", Partitions: 1, Config: configOf("remote.storage.enable=true")})
	if !isA[*ConfigError](err) || !strings.Contains(err.Error(), "tier.url") {
		t.Errorf("got %v", err)
	}
}

func TestLocalRetention(t *testing.T) {
	t.Parallel()
	s, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), Bucket: buckettest.NewMemory()})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	now := int64(10_000)
	c := openCatalog(s, func() time.Time { return time.UnixMilli(now) })
	made, err := c.Create(t.Context(), Spec{Name: "t", Partitions: 1, AckPolicy: Retain})
	if err != nil {
		t.Fatal(err)
	}
	sh := made.Shards[0]
	for _, ts := range []int64{1000, 5000, 9000, 1 << 50} {
		b := record.NewBuilder()
		b.Append(ts, nil, make([]byte, 1000), nil)
		raw, _ := b.AppendTo(nil)
		batch, _, _ := record.ParseTrusted(raw)
		if _, err := s.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(sh, batch)}}); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(config string, clock *ArrivalClock, early bool, want int64) {
		t.Helper()
		with := Spec{Config: configOf(config)}.Preview()
		if got, err := c.FirstLocal(t.Context(), with, sh, Defaults{LocalTime: 6 * time.Second}, clock, early); got != want || err != nil {
			t.Errorf("%s at %d: got %d, %v, want %d", config, now, got, err, want)
		}
	}
	expect("local.retention.ms=-2", &ArrivalClock{}, false, 1)
	expect("local.retention.ms=-1", &ArrivalClock{}, false, 0)
	expect("local.retention.ms=-1", &ArrivalClock{}, true, 4)
	expect("local.retention.ms=-1;local.retention.bytes=2500", &ArrivalClock{}, false, 2)
	var clock ArrivalClock
	expect("local.retention.ms=2000", &clock, false, 2)
	now += 2000
	expect("local.retention.ms=2000", &clock, false, 4) // the last record counts from its arrival

	if _, ok, err := s.Offload(t.Context(), sh, logstore.Offload{Before: 2, MinBytes: 1}); !ok {
		t.Fatal(err)
	}
	compact := []Change{{Set, ConfigCleanupPolicy, "compact"}}
	if err := c.Alter(t.Context(), made, compact); !isA[*ConfigError](err) {
		t.Errorf("compaction of remote records: %v", err)
	}
	if _, err := s.Retain(t.Context(), sh, logstore.Retention{Below: 2}); err != nil {
		t.Fatal(err)
	}
	if err := c.Alter(t.Context(), made, compact); err != nil {
		t.Errorf("compaction after the remote records are gone: %v", err)
	}
}

func TestRemoteRefsForbidSettingsThatWouldReadThem(t *testing.T) {
	t.Parallel()
	s, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), Bucket: buckettest.NewMemory()})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	packtest.Start(s)
	c := openCatalog(s, time.Now)
	made, err := c.Create(t.Context(), Spec{Name: "t", Partitions: 1, AckPolicy: Retain})
	if err != nil {
		t.Fatal(err)
	}
	b := record.NewBuilder()
	b.Append(1, nil, make([]byte, packtest.Large), nil)
	batch, _ := b.Build()
	do := []logstore.Op{logstore.AppendBatch(made.Shards[0], batch)}
	if _, err := s.Commit(t.Context(), logstore.Txn{Do: do, Packed: s.Pack(t.Context(), do)}); err != nil {
		t.Fatal(err)
	}
	release := s.Hold([]logstore.Hold{{Shard: made.Shards[0]}}) // as a Kafka transaction does
	route := Change{Set, ConfigRouteExchange, "amq.topic"}
	for _, change := range []Change{{Set, ConfigCleanupPolicy, "compact"}, route} {
		if err := c.Alter(t.Context(), made, []Change{change}); !isA[*ConfigError](err) {
			t.Errorf("%s: %v", change.Name, err)
		}
	}
	release()
	if err := c.Alter(t.Context(), made, []Change{route}); err != nil {
		t.Errorf("routing after the transaction: %v", err)
	}
}
