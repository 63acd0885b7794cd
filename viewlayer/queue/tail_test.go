package queue

import (
	"fmt"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// requeueAtTail rejects the next message of "q" so many times.
func (s *stand) requeueAtTail(times int) {
	s.t.Helper()
	h := s.holder("failing")
	for range times {
		s.check(h.Requeue(s.t.Context(), []Lease{s.getReadable("q", h).lease}, Rejected))
	}
	s.check(s.store.AwaitDurable(s.t.Context()))
}

func TestOnlyTheFirstRecordOfAMovedMessageStaysAndOnlyForSessions(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		policy     string
		subscribed bool
		stored     string
	}{{"until-read", true, "[0 3]"}, {"retain", true, "[0 3]"}, {"retain", false, "[3]"}, {"delete", true, "[3]"}} {
		s := newStand(t)
		s.v.AttachSubscribers(func(*topic.Topic) bool { return c.subscribed })
		s.declare("q", "x-requeue", "tail", "x-ack-policy", c.policy, argDedup, true, argCacheTTL, 1)
		s.publishIDs("q", "a")
		s.requeueAtTail(3)
		s.clock.Add(1000)
		s.publishIDs("q", "a") // the id stays taken while the copy waits
		if got := fmt.Sprint(s.offsets("q")); got != c.stored || s.ready("q") != 1 {
			t.Errorf("%+v: the log has %s, and %d are ready", c, got, s.ready("q"))
		}
		if s.sweepSettled(topic.StandardDefaults); c.policy == "until-read" && fmt.Sprint(s.offsets("q")) != "[3]" {
			t.Errorf("without a reader the log keeps %v", s.offsets("q"))
		}
		s.expectDrained("q", "a")
	}
}

func TestRequeuesAtTheTailLeaveAShareGroupItsDeliveries(t *testing.T) {
	t.Parallel()
	s, ctx := newStand(t), t.Context()
	s.declare("q", "x-requeue", "tail", "x-ack-policy", "until-read")
	s.publish("q", "a")
	s.requeueAtTail(9)
	tp, member := s.find("q").Topic(), s.v.OpenShareSession("audit", "member", nil)
	defer member.Close(ctx, ChannelClosed)
	start := func(*topic.Topic) ([]int64, logstore.Condition, error) { return []int64{0}, tp.Exists(), nil }
	s.check(member.Subscribe(ctx, map[topic.ID]ShareTopic{tp.ID: {tp, map[int32]bool{0: true}}}, start)[tp.ID])
	for delivery := 2; delivery <= 5; delivery++ {
		if len(member.Fetch(ctx, ShareFetch{Records: 1, Bytes: 1 << 20, Wait: 10 * time.Second, Lock: time.Hour, DeliveryLimit: 5})) == 0 {
			t.Fatalf("the group has given the message up before delivery %d", delivery)
		}
		released := []PartitionAcknowledgements{{Topic: tp.ID, Ranges: []Acknowledgement{{9, 9, []Verdict{Release}}}}}
		member.Acknowledge(ctx, released, time.Hour)
		s.check(released[0].Err)
	}
}
