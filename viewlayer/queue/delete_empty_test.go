package queue

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// asker starts a node that calls waits whenever it has sent a recall. The recall then runs out at
// once.
func (d *assigned) asker(name string, waits func()) *stand {
	d.after = func(wait time.Duration) <-chan time.Time {
		if wait == recallWait {
			waits()
			wait = 0
		}
		return time.After(wait)
	}
	return d.start(name)
}

// beforeEachDeletion has f called when if-empty has found a queue empty.
func (s *stand) beforeEachDeletion(f func()) {
	s.v.AttachDelayed(func(_ context.Context, t *topic.Topic) (int64, error) {
		if s.v.exists(t) {
			f()
		}
		return 0, nil
	})
}

func (s *stand) expectNotEmpty(reason string) {
	s.t.Helper()
	if _, err := s.v.Delete(s.t.Context(), "/", "q", "", false, true); !is[*NotEmptyError](err) || !strings.Contains(err.Error(), reason) {
		s.t.Errorf("if-empty on node %s returns %v, want a refusal with %q", s.v.node, err, reason)
	}
}

func TestAWithdrawnRecallAnswersNoOther(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	const reason = "2 claimed by node 'b'"
	quick := d.asker("quick", func() {})
	slow := d.asker("slow", func() {
		quick.expectNotEmpty(reason)
		d.passed(d.nodes["slow"])
	})
	d.onAppendRegistration("b", 10).whileAssignedTo(func() {
		d.send(2)
		slow.expectNotEmpty(reason)
		if n := slow.store.Count(recallPrefix); n > 0 {
			t.Errorf("%d recalls are left", n)
		}
	})
}

func TestTheSlowerOfTwoDeletionsIsNoError(t *testing.T) {
	t.Parallel()
	for _, ifEmpty := range []bool{true, false} {
		d := newAssigned(t)
		deleteOn := func(s *stand) {
			_, err := s.v.Delete(t.Context(), "/", "q", "", false, ifEmpty)
			s.check(err)
		}
		d.onAppendRegistration("b", 10)
		quick := d.asker("quick", func() {})
		deleteOn(d.asker("slow", func() { deleteOn(quick) }))
	}
}

func TestAnAnswerDoesNotCoverWhatIsAssignedLater(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p := d.onAppendRegistration("b", 10)
	s := d.asker("d", func() {
		if s := d.nodes["d"]; d.sent == 0 {
			seed.Await(t, "the answer", func() bool { return s.store.Count(recallPrefix) == 0 })
			p.awaitRequest()
			p.deafen()
			p.whileAssignedTo(func() {
				d.kill("b")
				d.send(1)
			})
			d.passed(s)
		}
	})
	s.expectNotEmpty("1 claimed by node 'b'")
}

func TestAClaimThatReturnsDuringTheCountIsOwed(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	d.onAppendRegistration("b", 10).assign(2)
	d.ends["a"]() // it has not read the return when it counts
	d.first.check(d.nodes["c"].v.Reap(t.Context(), d.dead(d.kill("b"))))
	d.passed(d.first)
	if o, err := d.queue(d.first).outstandingInLog(t.Context(), []string{"b"}); err != nil || o.ready != 2 {
		t.Errorf("the queue owes %+v; error %v", o, err)
	}
}

func TestIfEmptyIsRefusedBesideASteadyFlow(t *testing.T) {
	t.Parallel()
	for _, messages := range []int{arrivalsMax - 1, 10 * arrivalsMax} {
		d := assignedOn(newCrowd(t).dispatchOnAppend().without(recallWait))
		p := d.onAppendRegistration("b", 100)
		d.first.beforeEachDeletion(func() {
			if d.sent < messages {
				p.assign(1)
				p.ack(p.receive(1)...)
			}
		})
		if messages > arrivalsMax {
			d.first.expectNotEmpty("keep arriving")
		} else if _, err := d.first.v.Delete(t.Context(), "/", "q", "", false, true); err != nil {
			t.Errorf("after the last message, if-empty returns %v", err)
		}
	}
}

func TestAMessageWithANewPriorityStopsIfEmpty(t *testing.T) {
	t.Parallel()
	s := newAssigned(t, argType, "quorum").first
	s.beforeEachDeletion(func() { s.check(s.publishWithPriority(s.find("q").Topic(), 9, "urgent")) })
	s.expectNotEmpty("")
}

// On a full disk a dead node's consumers are removed although its claims cannot return.
func TestClaimsThatOutlastTheirConsumersStopIfEmpty(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p := d.onAppendRegistration("b", 10)
	p.assign(2)
	d.kill("b")
	d.first.commitOps(logstore.Remove(p.c.reg.key))
	d.asker("d", func() {}).expectNotEmpty("2 claimed by node 'b'")
}

func TestAnAbandonedRecallGoesWithItsQueue(t *testing.T) {
	t.Parallel()
	s := newAssigned(t).first
	s.commitOps(logstore.Put(ofTopic(recallPrefix, s.find("q").t.ID)+"dead"+recallSeparator+"1", []byte("1")))
	if _, err := s.v.Delete(t.Context(), "/", "q", "", false, false); err != nil || s.store.Count(recallPrefix) > 0 {
		t.Errorf("%d recalls are left; error %v", s.store.Count(recallPrefix), err)
	}
}
