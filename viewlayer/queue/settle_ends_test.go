package queue

import (
	"fmt"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func (s *stand) expectEnds(got []topic.EndCount, want string) {
	s.t.Helper()
	var texts []string
	for _, e := range got {
		texts = append(texts, fmt.Sprint(e.Messages, " ", e.Reason, " ", e.Outcome))
	}
	if text := strings.Join(texts, ", "); text != want {
		s.t.Fatalf("the ends are %q, want %q", text, want)
	}
}

func TestEachMessageOfAQueueEndsOnce(t *testing.T) {
	t.Parallel()
	for _, policy := range []string{"delete", "until-read", "retain"} {
		s, ctx := newStand(t), t.Context()
		s.declare("dead")
		s.declare("q", "x-ack-policy", policy, "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")
		q, dead, h := s.find("q"), s.find("dead"), s.holder("h")
		s.publish("q", "acknowledged", "rejected", "rejected too")
		s.settleNext("q")
		s.rejectAll("q")
		_, err := dead.Redrive(ctx, "", 1)
		s.check(err)
		_, err = dead.DropLetters(ctx, Letters{Limit: 1})
		s.check(err)
		s.expectEnds(dead.Topic().Ends(), "1 removed dropped, 1 redriven handled")

		s.publish("q", "picked out", "purged")
		s.check(q.Drop(ctx, Position{Offset: 4}))
		s.check(h.Requeue(ctx, []Lease{s.get("q", h).lease}, Nacked))
		_, err = s.v.Purge(ctx, "/", "q", "")
		s.check(err)
		s.publish("q", "held", "ready")
		s.get("q", h)
		_, err = s.v.Delete(ctx, "/", "q", "", false, false)
		s.check(err)
		s.expectEnds(q.Topic().Ends(), "1 acknowledged handled, 2 rejected dead_lettered, 2 purged dropped, 2 deleted dropped, 1 removed dropped")
	}
}

func TestTheGroupOfAMovedQueueAcknowledgesByCommitting(t *testing.T) {
	t.Parallel()
	s := withGroups(newStand(t))
	s.declare("q")
	s.publish("q", "0", "1", "2", "3", "4")
	s.settleNext("q")
	s.moveAt(1)
	s.commitOffset(3)
	_, err := s.v.NewMoveKeeper().Round(t.Context())
	s.check(err)
	s.expectEnds(s.find("q").Topic().Ends(), "3 acknowledged handled")
	s.commitOffset(4)
	s.moveBack()
	s.expectEnds(s.find("q").Topic().Ends(), "4 acknowledged handled")
}

func TestARefusalThatAMoveOvertakesCountsAsFull(t *testing.T) {
	t.Parallel()
	s, ctx := withGroups(newStand(t)), t.Context()
	s.declare("q", "x-max-length", 0, "x-overflow", "reject-publish")
	limited := s.find("q").Topic()
	admission, err := s.v.Admit(ctx, nil) // without the queue's lock, which the move may need
	s.check(err)
	s.moveAt(0)
	admission.Refuse(ctx, limited.Latest(), record.Record{}, 0)
	admission.End(ctx)
	s.expectEnds(s.find("q").Topic().Ends(), "1 full told")
}
