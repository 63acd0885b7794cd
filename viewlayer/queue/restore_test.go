package queue

import (
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

func TestARestoreFlagsEveryWaitingMessage(t *testing.T) {
	t.Parallel()
	s, ctx := newStand(t), t.Context()
	queues := []string{"never read", "returned unsent"}
	for _, name := range queues {
		s.declare(name)
		s.publish(name, "old")
	}
	h := s.holder("h")
	s.get("returned unsent", h)
	s.check(h.Close(ctx, Undelivered))
	s.check(s.v.Close(ctx))
	s.check(NoteRestore(ctx, s.topics))
	s.topics, s.v = s.open("n1")
	h = s.holder("h")
	for _, name := range queues {
		s.publish(name, "new")
		for _, body := range []string{"old", "new"} {
			if g := s.get(name, h); g.body != body || g.redelivered != (body == "old") {
				t.Errorf("queue %q delivers %+v in place of the %s message", name, g, body)
			}
		}
	}
}

func TestDroppingAMessageBehindAGapLeavesTheDepthExact(t *testing.T) {
	t.Parallel()
	const gap = 1 << 24
	s, ctx := newStand(t), t.Context()
	s.declare("q", "x-ack-policy", "retain")
	s.publish("q", "old")
	q := s.find("q")
	s.check(partition.BeginGaps(ctx, s.store, q.Topic().Shards, gap))
	s.check(partition.FinishGaps(ctx, s.store))
	s.publish("q", "new", "dropped")
	s.check(q.Drop(ctx, Position{Offset: gap + 2}))
	census, err := s.v.Census(ctx)
	s.check(err)
	if d := census.Of(q.Topic()); d.Ready != 2 || d.Appended != 3 {
		t.Errorf("the depth is %+v", d)
	}
}

func TestRequeuingAClaimAcrossAGapLeavesTheDepthExact(t *testing.T) {
	t.Parallel()
	s, ctx := newStand(t), t.Context()
	s.declare("q", "x-ack-policy", "retain")
	s.publish("q", "old")
	s.check(partition.BeginGaps(ctx, s.store, s.find("q").Topic().Shards, 1<<24))
	s.check(partition.FinishGaps(ctx, s.store))
	s.publish("q", "new")
	s.takeSome("q", s.holder("h"), 2)
	s.topics, s.v = s.open("n1") // as after a crash
	census, err := s.v.Census(ctx)
	s.check(err)
	if d, requeuedAt := census.Of(s.find("q").Topic()), s.v.counts.requeued.Load(); d.Ready != 2 || requeuedAt != 2 {
		t.Errorf("the depth is %+v after %d requeues", d, requeuedAt)
	}
}
