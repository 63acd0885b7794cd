package queue

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A full disk refuses what is published and can be emptied: messages are taken, claimed, given back
// and settled one by one until there is room.
func TestFullDiskCanBeDrained(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	mem := vfs.NewMem()
	const segment = 64 << 10
	store, err := logstore.Open(logstore.Options{Dir: "log", FS: mem, SegmentBytes: segment, CheckpointBytes: segment})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close() // the test is over
	id := byte(0)
	topics := topic.Open(topic.Options{Store: store, Now: time.Now, NewID: func() topic.ID { id++; return topic.ID{id} }})
	v, err := Open(ctx, Options{Store: store, Topics: topics, Router: routerOf(t, topics), Node: "n1", Now: time.Now, After: time.After, Go: func(f func()) { go f() }})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := v.Declare(ctx, Declaration{Namespace: "/", Name: "q", Durable: true}); err != nil {
		t.Fatal(err)
	}
	mem.SetCapacity(16 * segment)
	to, err := topics.Find("/", "q")
	if err != nil {
		t.Fatal(err)
	}
	var g publish.WriteBatch
	publish := func() error {
		g.Reset()
		if err := g.Add([]*topic.Topic{to}, &message.Published{RoutingKey: []byte("q"), Body: bytes.Repeat([]byte("x"), 1000)}, 1); err != nil {
			t.Fatal(err)
		}
		return g.Commit(ctx, topics.Store(), logstore.Txn{})
	}
	n := 0
	var full *logstore.DiskFullError
	for {
		if err := publish(); err != nil {
			if !errors.As(err, &full) {
				t.Fatal(err)
			}
			break
		}
		n++
	}
	q, h := findIn(t, v, "q"), v.NewHolder("h", nil)
	deadline := time.Now().Add(2 * time.Minute)
	// Now and then something is refused until a checkpoint has let a file go.
	insist := func(what string, f func() error) {
		for {
			err := f()
			if err == nil {
				return
			}
			if !errors.As(err, &full) || time.Now().After(deadline) {
				t.Fatalf("%s on a full disk: %v", what, err)
			}
			time.Sleep(time.Millisecond) // a poll: the loop ends by its condition
		}
	}
	for i := range n {
		var l Lease
		take := func() error {
			_, ok, err := q.Get(ctx, h, false, func(d *Delivery) { l = d.Lease })
			if err == nil && !ok {
				t.Fatalf("the queue is empty after %d of %d messages", i, n)
			}
			return err
		}
		insist("taking", take)
		if i%10 == 0 {
			insist("giving back", func() error { return h.Requeue(ctx, []Lease{l}, Nacked) })
			insist("taking again", take)
		}
		insist("settling", func() error { return h.Settle(ctx, []Lease{l}) })
	}
	insist("publishing when there is room again", publish)
}

// Each of these requeues writes more than a FreesSpace transaction may.
func TestDiskAlarmLetsManyClaimsBeRequeued(t *testing.T) {
	t.Parallel()
	const queues = 500
	for name, requeue := range map[string]func(*stand, *Holder){
		"the worker leaves":  func(s *stand, h *Holder) { s.check(h.Close(s.t.Context(), ConnectionLost)) },
		"the broker crashes": func(s *stand, _ *Holder) { s.topics, s.v = s.open("n1") },
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := vfs.NewMem()
			disk.SetCapacity(2 << 30)
			s := newStandOn(t, logstore.Options{FS: disk, SegmentBytes: 1 << 20, FreeMin: 1 << 30})
			h := s.holder("worker")
			for i := range queues {
				s.declare(fmt.Sprint(i))
				s.publish(fmt.Sprint(i), "job")
				s.get(fmt.Sprint(i), h)
			}
			disk.SetCapacity(64 << 20)
			for !s.store.FreeSpace().Alarm {
				time.Sleep(time.Second)
			}
			requeue(s, h)
			for i := range queues {
				if n := s.ready(fmt.Sprint(i)); n != 1 {
					t.Fatalf("after %s, queue %d has %d ready messages", name, i, n)
				}
			}
		})
	}
}

func TestFullDiskHasRoomForThousandsOfDeadClaims(t *testing.T) {
	t.Parallel()
	const jobs = 3000
	disk := vfs.NewMem()
	options := logstore.Options{FS: disk, SegmentBytes: 1 << 20}
	s := newStandOn(t, options)
	s.declare("q")
	s.publish("q", slices.Repeat([]string{"job"}, jobs)...)
	h := s.holder("worker")
	s.check(h.Requeue(t.Context(), []Lease{s.get("q", h).lease}, Nacked))
	for range jobs {
		s.get("q", h)
	}
	s.check(s.store.Close())
	disk.SetCapacity(disk.Used())

	s = newStandOn(t, options)
	disk.SetCapacity(-1)
	h = s.holder("worker")
	for i := range int64(jobs) {
		want := uint32(1)
		if i == 0 {
			want = 2
		}
		if g := s.get("q", h); g.offset != i || g.acquired != want {
			t.Fatalf("delivery %d has offset %d, and was requeued %d times", i, g.offset, g.acquired)
		}
	}
}
