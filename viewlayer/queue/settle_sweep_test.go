package queue

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func (s *stand) expectOffsets(queue string, want ...int64) {
	s.t.Helper()
	if stored := s.offsets(queue); !slices.Equal(stored, want) {
		s.t.Fatalf("the log has the offsets %v, want %v", stored, want)
	}
}

// readerAt attaches a reader that needs all partitions of all topics from an offset on.
func (s *stand) readerAt(offset int64) {
	s.v.AttachReaders(func(topics []*topic.Topic, need topic.Need) error {
		for _, t := range topics {
			for part := range t.Shards {
				need(t, part, offset, topic.Reader{})
			}
		}
		return nil
	})
}

func TestRetentionOfAQueueSparesWhatIsUnsettled(t *testing.T) {
	t.Parallel()
	for _, policy := range []string{"retain", "until-read"} {
		s := newStand(t)
		s.readerAt(0)
		s.declareRetrying("failed", "x-ack-policy", policy, "x-retention-ms", 60_000)
		s.publish("q", "acked", "held", "requeued", "delayed", "acked", "waiting")
		h, ctx := s.holder("h"), t.Context()
		gs := s.takeSome("q", h, 5)
		s.check(h.Settle(ctx, []Lease{gs[0].lease, gs[4].lease}))
		s.check(h.Requeue(ctx, []Lease{gs[2].lease}, Nacked))
		s.check(h.Requeue(ctx, []Lease{gs[3].lease}, Rejected))
		s.sweepSettled(keepForEver)
		s.expectOffsets("q", 0, 1, 2, 3, 4, 5)
		s.clock.Add(61_000)
		s.check(s.topics.SweepRetention(ctx, topic.StandardDefaults))
		s.sweepSettled(keepForEver)
		s.expectOffsets("q", 1, 2, 3, 5)
		s.expectWaiting(2, 1)
	}
}

func TestBacklogDoesNotCountTowardsRetentionBytes(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", "x-ack-policy", "retain", "x-retention-bytes", 2500)
	s.publish("q", slices.Repeat([]string{strings.Repeat("x", 1000)}, 8)...)
	h := s.holder("h")
	for range 3 {
		s.check(h.Settle(t.Context(), []Lease{s.get("q", h).lease}))
	}
	s.sweepSettled(keepForEver)
	s.expectOffsets("q", 1, 2, 3, 4, 5, 6, 7)
}

func TestSweepSparesAMessageThatIsReplayedMeanwhile(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", "x-ack-policy", "until-read")
	s.publish("q", "again")
	h, q := s.holder("h"), s.find("q")
	s.check(h.Settle(t.Context(), []Lease{s.get("q", h).lease}))
	r, err := s.v.newRemoval(q.Topic())
	s.check(err)
	backlogs, err := s.v.unsettled(t.Context(), q.Topic())
	s.check(err)
	s.check(q.Replay(t.Context(), Position{}))
	s.check(r.explain(s.v.deleteSettled(t.Context(), r, backlogs[q.t.ID])))
	if g := s.get("q", h); g.body != "again" {
		t.Errorf("got %+v", g)
	}
}

// Claims are narrowed, requeued and taken again while sweeps run. A sweep that missed one of them
// would delete its messages.
func TestSweepsUnderLoadDeleteNothingUnsettled(t *testing.T) {
	t.Parallel()
	const messages = 600
	s := newStand(t)
	s.declare("q", "x-ack-policy", "until-read")
	for i := range messages {
		s.publish("q", fmt.Sprint(i))
	}
	var done atomic.Bool
	var sweeping sync.WaitGroup
	sweeping.Go(func() {
		for sweeper := s.v.NewSettledSweeper(keepForEver, time.Second); !done.Load(); {
			if _, err := sweeper.Round(t.Context()); err != nil {
				t.Error(err)
				return
			}
		}
	})
	h, settled := s.holder("h"), 0
	for ; settled < messages && s.stored("q") >= int64(messages-settled); settled++ {
		gs := s.takeSome("q", h, 4)
		for len(gs) == 0 && s.ready("q") > 0 {
			gs = s.takeSome("q", h, 4)
		}
		if len(gs) == 0 {
			break
		}
		s.check(h.Settle(t.Context(), []Lease{gs[len(gs)-1].lease}))
		for _, g := range gs[:len(gs)-1] {
			s.check(h.Requeue(t.Context(), []Lease{g.lease}, Nacked))
		}
	}
	done.Store(true)
	sweeping.Wait()
	if settled != messages {
		t.Fatalf("messages were lost after %d of %d", settled, messages)
	}
	s.sweepSettled(keepForEver)
	s.expectOffsets("q")
}

func TestDeletedQueueLeavesNoKeyOfItsPolicy(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", "x-ack-policy", "retain")
	s.publish("q", "a")
	h := s.holder("h")
	s.check(h.Settle(t.Context(), []Lease{s.get("q", h).lease}))
	s.sweepSettled(topic.StandardDefaults)
	s.check(s.find("q").Replay(t.Context(), Position{}))
	_, err := s.v.Delete(t.Context(), "/", "q", "", false, false)
	s.check(err)
	s.sweepSettled(topic.StandardDefaults) // it deletes the record, and the next one deletes the topic
	s.clock.Add(time.Minute.Milliseconds())
	s.sweepSettled(topic.StandardDefaults)
	s.check(s.topics.SweepRetention(t.Context(), topic.StandardDefaults))
	if n := s.store.Count(replayPrefix) + s.store.Count("cleanup/"); n != 0 {
		t.Errorf("%d keys are left", n)
	}
}

func TestBrokerDefaultAppliesToNewDurableQueues(t *testing.T) {
	t.Parallel()
	s := newStand(t, func(o *Options) { o.AckPolicy = topic.UntilRead })
	s.declare("durable")
	s.declare("durable")
	s.declare("own", "x-ack-policy", "delete")
	s.declare("stream", "x-queue-type", "stream")
	_, err := s.v.Declare(t.Context(), Declaration{Namespace: "/", Name: "transient"})
	s.check(err)
	for name, want := range map[string]topic.AckPolicy{
		"durable": topic.UntilRead, "own": topic.Delete, "stream": topic.Retain, "transient": topic.Delete,
	} {
		if got := s.find(name).Topic().AckPolicy; got != want {
			t.Errorf("%s has the policy %v, want %v", name, got, want)
		}
	}
}

func TestFullDiskIsFreedByLettingSettledRecordsGo(t *testing.T) {
	t.Parallel()
	const segment = 64 << 10
	disk, s := vfs.NewMem(), &stand{t: t}
	store, err := logstore.Open(logstore.Options{Dir: "log", FS: disk, SegmentBytes: segment, CheckpointBytes: segment})
	s.check(err)
	defer store.Close() // the test is over
	s.store = store
	s.topics, s.v = s.open("n1")
	s.readerAt(0)
	s.declare("q", "x-ack-policy", "until-read")
	disk.SetCapacity(16 * segment)
	q, h := s.find("q"), s.holder("h")
	publish := func() error { return s.publishWithPriority(q.Topic(), 0, strings.Repeat("x", 4000)) }
	// On a full disk a step may be refused until a checkpoint has let a file go.
	insist := func(what string, step func() error) {
		seed.Await(t, what, func() bool {
			err := step()
			if err != nil && !isDiskFull(err) {
				t.Fatalf("%s: %v", what, err)
			}
			return err == nil
		})
	}
	n := 0
	for ; publish() == nil; n++ {
	}
	for range n {
		var l Lease
		insist("a message is taken", func() (err error) {
			_, _, err = q.Get(t.Context(), h, false, func(d *Delivery) { l = d.Lease })
			return err
		})
		insist("it is settled", func() error { return h.Settle(t.Context(), []Lease{l}) })
	}
	if stored := s.stored("q"); stored != int64(n) {
		t.Fatalf("%d of %d records are kept for the reader", stored, n)
	}
	insist("the policy changes", func() error {
		return s.topics.Alter(t.Context(), q.Topic(), []topic.Change{{Op: topic.Reset, Name: topic.ConfigAckPolicy}})
	})
	insist("the records are swept", func() error {
		_, err := s.v.NewSettledSweeper(topic.StandardDefaults, time.Second).Round(t.Context())
		return err
	})
	s.expectOffsets("q")
	insist("there is room again", publish)
}
