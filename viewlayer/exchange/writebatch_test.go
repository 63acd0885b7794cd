package exchange

import (
	"context"
	"fmt"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// open returns a log with some topics: names and how many partitions they have.
func open(t *testing.T, partitions map[string]int) (*topic.Catalog, *Router) {
	t.Helper()
	s := newStand(t)
	for name, n := range partitions {
		_, err := s.topics.Create(t.Context(), topic.Spec{Namespace: "/", Name: name, Partitions: n})
		s.must(err)
	}
	return s.topics, s.Router
}

func TestWriteBatchIsOneTransaction(t *testing.T) {
	t.Parallel()
	c, _ := open(t, map[string]int{"a": 1, "b": 1, "gone": 1})
	s, ctx := c.Store(), context.Background()
	find := func(name string) *topic.Topic {
		x, err := c.Find("/", name)
		if err != nil {
			t.Fatal(err)
		}
		return x
	}
	var g publish.WriteBatch
	for i := range 10 {
		to := []*topic.Topic{find("a")}
		if i%2 == 1 {
			to = append(to, find("b"))
		}
		if i == 5 {
			to = append(to, find("gone"))
		}
		if err := g.Add(to, &message.Published{RoutingKey: []byte("k"), Body: []byte(fmt.Sprint(i))}, 7); err != nil {
			t.Fatal(err)
		}
	}
	if g.Len() != 10 || g.Bytes() < 10 {
		t.Fatalf("%d messages of %d bytes", g.Len(), g.Bytes())
	}
	a, b := find("a").Shards[0], find("b").Shards[0]
	if err := c.Delete(ctx, find("gone")); err != nil {
		t.Fatal(err)
	}
	before := s.Stats().Entries
	if err := g.Commit(ctx, c.Store(), logstore.Txn{}); err != nil {
		t.Fatal(err)
	}
	if n := s.Stats().Entries - before; n != 1 {
		t.Errorf("%d transactions, want 1", n)
	}
	for sh, want := range map[logstore.Shard]string{a: "0123456789", b: "13579"} {
		chunk, err := s.Read(sh, 0, 1<<20, nil)
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, batch := range chunk.Batches {
			for it := batch.Iter(nil); it.Next(); {
				got += string(it.Record().Value)
			}
		}
		if got != want || len(chunk.Batches) != 1 {
			t.Errorf("%d batches with %s, want one with %s", len(chunk.Batches), got, want)
		}
	}
	g.Reset()
	if g.Len() != 0 || g.Bytes() != 0 {
		t.Errorf("%d messages after a reset", g.Len())
	}
}

func TestKeyPicksThePartition(t *testing.T) {
	t.Parallel()
	c, _ := open(t, map[string]int{"t": 5})
	x, err := c.Find("/", "t")
	if err != nil {
		t.Fatal(err)
	}
	var table message.TableBuilder
	table.Text(message.HeaderRecordKey, "foobar")
	headers, err := table.Table()
	if err != nil {
		t.Fatal(err)
	}
	keyed := append([]byte{0x20, 0}, headers.Bytes()...) // the flag of the headers property
	var g publish.WriteBatch
	for range 10 {
		for _, props := range [][]byte{keyed, nil} {
			if err := g.Add([]*topic.Topic{x}, &message.Published{RoutingKey: []byte("t"), Properties: props, Body: []byte("m")}, 1); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := g.Commit(context.Background(), c.Store(), logstore.Txn{}); err != nil {
		t.Fatal(err)
	}
	for p, sh := range x.Shards {
		want := int64(2)
		if p == topic.PartitionOf([]byte("foobar"), 5) {
			want += 10
		}
		if n, err := c.Store().Live(sh); err != nil || n != want {
			t.Errorf("partition %d has %d messages, want %d", p, n, want)
		}
	}
}

// What a plain message costs until it is handed to the log: nothing is allocated for it.
func TestAllocWriteBatch(t *testing.T) {
	_, r := open(t, map[string]int{"orders": 1})
	var g publish.WriteBatch
	body, props, key := make([]byte, 1024), []byte{0x10, 0, 2}, []byte("orders")
	var to Route
	n := testing.AllocsPerRun(100, func() {
		for range 100 {
			if err := r.Route("/", &message.Published{RoutingKey: key, Properties: props, Body: body}, &to); err != nil {
				t.Fatal(err)
			}
			if err := g.Add(to.Queues, &to.Message, 1); err != nil {
				t.Fatal(err)
			}
		}
		g.Reset()
	})
	if n > 2 {
		t.Errorf("100 messages cost %v allocations", n)
	}
}
