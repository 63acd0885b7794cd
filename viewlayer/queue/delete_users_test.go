package queue

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func (s *stand) hasQueue(name string) bool {
	_, err := s.topics.Find("/", name)
	return err == nil
}

// otherUsers begin to use the queue "q" without being its consumers, and return what ends that.
var otherUsers = map[string]func(s *stand) (leave func()){
	"Kafka groups or MQTT sessions": func(s *stand) func() {
		reading := true
		s.v.AttachReaders(func(topics []*topic.Topic, need topic.Need) error {
			if reading {
				need(topics[0], 0, 0, topic.Reader{})
			}
			return nil
		})
		s.check(s.topics.Alter(s.t.Context(), s.find("q").Topic(), []topic.Change{{Name: topic.ConfigAckPolicy, Value: "until-read"}}))
		return func() { reading = false }
	},
	"share group": func(s *stand) func() {
		t := s.find("q").Topic()
		txn, err := s.v.shares.begin(t, "audit", []int64{0})
		s.check(err)
		_, err = s.store.Commit(s.t.Context(), txn)
		s.check(err)
		share, err := s.v.shares.takenBy(t, "audit")
		s.check(err)
		q, err := s.v.queue(share)
		s.check(err)
		member, err := q.register(s.t.Context(), false, 0)
		s.check(err)
		return func() { s.check(s.v.unregister(s.t.Context(), member)) }
	},
}

func TestEveryUserKeepsAQueueFromBeingDeletedAsUnused(t *testing.T) {
	t.Parallel()
	for name, use := range otherUsers {
		s := newStand(t)
		s.declare("q", argExpires, 1000)
		leave, e := use(s), s.v.NewExpirer()
		pass := func(rounds int) {
			for range rounds {
				s.clock.Add(1000)
				_, err := e.Round(t.Context())
				s.check(err)
			}
		}
		pass(4)
		if _, err := s.v.Delete(t.Context(), "/", "q", "", true, false); !is[*InUseError](err) || !strings.Contains(err.Error(), name) {
			t.Fatalf("%s: delete if unused: %v", name, err)
		}
		leave()
		if pass(1); !s.hasQueue("q") {
			t.Errorf("%s: the queue has expired as soon as its user left", name)
		}
		if pass(1); s.hasQueue("q") {
			t.Errorf("%s: the queue does not expire", name)
		}

		s = newStand(t)
		_, err := s.v.Declare(t.Context(), Declaration{Namespace: "/", Name: "q", AutoDelete: true})
		s.check(err)
		leave = use(s)
		consumer, err := s.find("q").register(t.Context(), false, 0)
		s.check(errors.Join(err, s.v.unregister(t.Context(), consumer)))
		for _, want := range []bool{true, false} {
			if _, err := s.v.Sweep(t.Context()); err != nil || s.hasQueue("q") != want {
				t.Fatalf("%s: the auto-delete queue exists: %v (%v)", name, !want, err)
			}
			leave()
		}
	}
}

func TestTheOffsetsOfAMovedQueueNeitherExpireNorGo(t *testing.T) {
	t.Parallel()
	s := withGroups(newStand(t))
	s.declare("q")
	s.moveAt(0)
	expire := func() {
		s.clock.Add((30 * 24 * time.Hour).Milliseconds())
		_, err := s.groups.Sweep()
		s.check(err)
	}
	expire()
	refused, err := s.groups.RemoveBookmarks("/", "g", []group.Removal{{TopicPartition: group.TopicPartition{Topic: s.find("q").Topic().ID}}})
	if err != nil || len(refused) != 1 || !is[*group.SubscribedError](refused[0]) {
		t.Errorf("deleting the offset: %v, %v", refused, err)
	}
	if err := s.groups.Delete("/", "g"); !is[*group.NonEmptyGroupError](err) || !strings.Contains(err.Error(), "queue 'q' is moved") {
		t.Errorf("deleting the group: %v", err)
	}
	s.expectOffsets(0)
	s.moveBack()
	expire()
	s.expectOffsets(-1)
}

func TestAQueueThatWasMovedOutlivesARestart(t *testing.T) {
	t.Parallel()
	s := withGroups(newStand(t))
	_, err := s.v.Declare(t.Context(), Declaration{Namespace: "/", Name: "q"})
	s.check(err)
	s.moveAt(0)
	s.publish("q", "a")
	s.moveBack()
	s.topics, s.v = s.open("n1")
	s.expectDrained("q", "a")
	_, err = s.v.Delete(t.Context(), "/", "q", "", false, false)
	if n := s.store.Count(boundPrefix); err != nil || n > 0 {
		t.Errorf("%d keys are left (%v)", n, err)
	}
}

// publishMarked appends a marker behind each message, as a topic has them that a queue has adopted.
func (s *stand) publishMarked(queue string, bodies ...string) {
	for _, body := range bodies {
		s.publish(queue, body)
		b := record.NewBuilder()
		b.SetControl(true)
		b.Append(s.clock.Load(), nil, nil, nil)
		marker, err := b.Build()
		s.check(err)
		_, err = s.store.Commit(s.t.Context(), logstore.Txn{Do: partition.AppendMarker(s.store, nil, s.find(queue).Topic().Shards[0], marker)})
		s.check(err)
	}
}

func TestLengthLimitsCountNoMarkers(t *testing.T) {
	t.Parallel()
	for _, limit := range []string{"x-max-length", "x-max-length-bytes"} {
		s := newStand(t)
		s.declare("q", limit, 3, "x-ack-policy", "retain")
		s.publishMarked("q", "a", "b", "c", "d")
		if n := s.ready("q"); n != 3 {
			t.Errorf("%s: %d are ready", limit, n)
		}
		s.settleNext("q")
		s.publishMarked("q", "e")
		s.expectDrained("q", "c", "d", "e")
	}
}

func TestNoMessageGivesWayToAnOpenTransaction(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", "x-max-length", 2)
	s.publish("q", "a", "b")
	var txn logstore.Txn
	s.check(partition.Open(s.store, &txn, s.find("q").Topic().Shards[0], 1))
	_, err := s.store.Commit(t.Context(), txn)
	s.check(err)
	s.publish("q", "x", "y")
	if n := s.ready("q"); n != 2 || s.get("q", s.holder("h")).body != "a" {
		t.Errorf("%d are ready, or the oldest message is gone", n)
	}
}

func TestAMoveBackSaysWhatTheQueuesRulesWillTake(t *testing.T) {
	t.Parallel()
	for words, args := range map[string][]any{
		"max-length-bytes of 2, so after the move back the oldest messages are dropped": {"x-max-length-bytes", 2},
		"past their TTL, so after the move back they become dead letters":               {argMessageTTL, 1000, "x-dead-letter-exchange", ""},
		"x-expires deletes it with the waiting messages unless it is used within 1m0s":  {"x-expires", 60_000},
		"": {"x-expires", 60_000, "x-ack-policy", "until-read", "x-max-length", 1, "x-overflow", "reject-publish", argMessageTTL, 1001},
	} {
		s := withGroups(newStand(t))
		s.declare("q", args...)
		s.moveAt(0)
		s.publish("q", "a", "b", "c")
		s.clock.Add(1000)
		done, err := s.find("q").MoveFromGroup(t.Context(), Move{Group: "g", DryRun: true})
		if said := strings.Join(done.Warnings, "; "); err != nil || !strings.Contains(said, words) || words == "" && said != "" {
			t.Errorf("%v: the dry run says %q, %v", args, said, err)
		}
		_, err = s.find("q").MoveFromGroup(t.Context(), Move{Group: "g"})
		if drops := strings.Contains(words, "after the move back"); drops != (err != nil) || drops != (s.find("q").Topic().MovedTo == "g") {
			t.Errorf("%v: the move back gives %v", args, err)
		}
	}
}

func TestAMoveBackFindsExpiredMessagesBehindALiveOne(t *testing.T) {
	t.Parallel()
	s := withGroups(newStand(t))
	s.declare("q")
	s.moveAt(0)
	s.publishExpiring("q", 0, "a", "b/1000")
	s.clock.Add(1000)
	done, err := s.find("q").MoveFromGroup(t.Context(), Move{Group: "g", DryRun: true})
	if said := strings.Join(done.Warnings, "; "); err != nil || !strings.Contains(said, "past their TTL") {
		t.Errorf("the dry run says %q, %v", said, err)
	}
}

func TestAnImportUsesItsTopic(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	events, err := s.topics.Create(t.Context(), topic.Spec{Namespace: "/", Name: "events", Partitions: 1, AckPolicy: topic.Retain, Durable: true})
	s.check(err)
	s.check(s.topics.BeginImport(t.Context(), events, "elsewhere"))
	if _, err := s.v.Delete(t.Context(), "/", "events", "", true, false); !is[*InUseError](err) {
		t.Errorf("delete if unused: %v", err)
	}
}

func TestParkedLettersKeepAQueueFromBeingEmpty(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", argType, "quorum", argMessageTTL, 1000, "x-overflow", "reject-publish",
		"x-dead-letter-exchange", "absent", "x-dead-letter-strategy", "at-least-once")
	s.publish("q", "a")
	s.clock.Add(10_000)
	if _, err := s.v.Delete(t.Context(), "/", "q", "", false, true); !is[*NotEmptyError](err) {
		t.Errorf("delete if empty: %v", err)
	}
}

func TestAQueueThatWasSetToKeepItsRecordsOutlivesARestart(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	for _, name := range []string{"keeps", "goes"} {
		_, err := s.v.Declare(t.Context(), Declaration{Namespace: "/", Name: name, AutoDelete: name == "goes"})
		s.check(err)
		s.check(s.topics.Alter(t.Context(), s.find(name).Topic(), []topic.Change{{Name: topic.ConfigAckPolicy, Value: "until-read"}}))
	}
	s.publish("keeps", "a")
	s.topics, s.v = s.open("n1")
	s.expectDrained("keeps", "a")
	if s.hasQueue("goes") {
		t.Error("an auto-delete queue that is not durable has stayed")
	}
}

func TestAQueueThatItsShareGroupHasReadOutlivesARestart(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	member := s.v.OpenShareSession("q", "member", nil)
	for _, name := range []string{"q", "other"} {
		_, err := s.v.Declare(t.Context(), Declaration{Namespace: "/", Name: name})
		s.check(err)
		tp := s.find(name).Topic()
		start := func(*topic.Topic) ([]int64, logstore.Condition, error) { return []int64{0}, tp.Exists(), nil }
		s.check(member.Subscribe(t.Context(), map[topic.ID]ShareTopic{tp.ID: {Topic: tp}}, start)[tp.ID])
	}
	s.check(member.Close(t.Context(), ConnectionLost))
	s.publish("q", "a")
	s.topics, s.v = s.open("n1")
	s.expectDrained("q", "a")
	if s.hasQueue("other") {
		t.Error("a queue has stayed that the group only read along")
	}
}

func TestTheGroupOfAMovedQueueGetsLostOffsetsBack(t *testing.T) {
	t.Parallel()
	s := withGroups(newStand(t))
	s.declare("q")
	s.publish("q", "a", "b")
	s.settleNext("q")
	s.moveAt(1)
	s.check(s.topics.MarkMoved(t.Context(), s.find("q").Topic(), "deleted", logstore.Txn{})) // a group without offsets
	_, err := s.v.NewMoveKeeper().Round(t.Context())
	s.check(err)
	if offsets, _, err := s.groups.Committed("deleted", s.find("q").Topic()); err != nil || offsets[0] != 1 {
		t.Errorf("the group has the offsets %v (%v)", offsets, err)
	}
}

func TestAWidePolicyKeepsNoTemporaryQueue(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	_, err := s.policies().Store(t.Context(), policyOf("p", ".*", "ack-policy", "until-read"))
	s.check(err)
	all := []Declaration{{Name: "named"}, {Name: "auto", AutoDelete: true}, {Name: "amq.gen-1", ServerNamed: true}}
	for _, d := range all {
		d.Namespace = "/"
		_, err := s.v.Declare(t.Context(), d)
		s.check(err)
	}
	s.topics, s.v = s.open("n1")
	for _, d := range all {
		if stays := s.hasQueue(d.Name); stays != (d.Name == "named") {
			t.Errorf("%s is there after a restart: %v", d.Name, stays)
		}
	}
}
