package queue

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// createAs creates a topic as Kafka or MQTT does.
func (s *stand) createAs(by topic.Implicit, name string, partitions int) *topic.Topic {
	s.t.Helper()
	t, err := s.topics.Create(s.t.Context(), topic.Spec{
		Namespace: "/", Name: name, Partitions: partitions, AckPolicy: topic.Retain, Durable: true, Implicit: by,
	})
	s.check(err)
	return t
}

func TestDeclarationAdoptsAnImplicitTopicWithAnyArguments(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	for i, args := range [][]any{
		nil, {"x-queue-type", "quorum"}, {"x-max-priority", 1}, {"x-max-length", 5}, {"x-message-deduplication", true},
		{"x-dead-letter-exchange", "dead", "x-dead-letter-strategy", "at-least-once"},
	} {
		for _, partitions := range []int{1, 3} {
			name := fmt.Sprint("q", i, "-", partitions)
			before := s.createAs(topic.ImplicitMQTT, name, partitions)
			s.publish(name, "early")
			s.ready(name) // the Queue is in use
			s.declare(name, args...)
			s.declare(name, args...)
			s.publish(name, "late")
			if now := s.find(name).Topic(); now.ID != before.ID || !now.IsQueue() || now.AckPolicy != topic.Delete {
				t.Fatalf("%v made %+v", args, now)
			}
			s.clock.Add(time.Hour.Milliseconds())
			s.check(s.topics.SweepRetention(t.Context(), topic.Defaults{Retention: time.Second}))
			h := s.holder(name)
			first, second := s.get(name, h), s.get(name, h)
			s.check(h.Settle(t.Context(), []Lease{first.lease, second.lease}))
			if partitions == 1 && first.body != "early" || s.stored(name) != 0 {
				t.Errorf("%v: got %q and %q, and %d records are left", args, first.body, second.body, s.stored(name))
			}
			if err := s.tryDeclare(name, "x-expires", 1000); !errors.As(err, new(*InequivalentError)) {
				t.Errorf("%v: a second, different declaration: %v", args, err)
			}
		}
	}
}

func TestAdoptedQueueObeysItsArguments(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.createAs(topic.ImplicitKafka, "ttl", 1)
	s.publish("ttl", "old")
	s.ready("ttl")
	s.declare("ttl", "x-message-ttl", 5000)
	s.clock.Add(6000)
	if n := s.ready("ttl"); n != 0 {
		t.Errorf("%d messages outlive the TTL", n)
	}
	s.createAs(topic.ImplicitKafka, "ranked", 3)
	s.publish("ranked", "low")
	s.declare("ranked", "x-max-priority", 1)
	s.check(s.publishWithPriority(s.find("ranked").Topic(), 1, "high"))
	if g := s.get("ranked", s.holder("h")); g.body != "high" {
		t.Errorf("%q came first", g.body)
	}
}

func TestAQuorumQueueKeepsThePartitionsOfATopicThatIsRead(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.readerAt(0)
	for name, c := range map[string]struct {
		partitions    int
		args          []any
		hasPriorities bool
	}{
		"keyed": {3, []any{argType, "quorum"}, false}, "single": {1, []any{argType, "quorum"}, true},
		"ranked": {3, []any{"x-max-priority", 2}, true},
	} {
		s.createAs(topic.ImplicitKafka, name, c.partitions)
		s.declare(name, c.args...)
		s.declare(name, c.args...)
		if now := s.find(name).Topic(); (now.Priorities != nil) != c.hasPriorities || len(now.Shards) < c.partitions {
			t.Errorf("%s has %d partitions, and the priorities %v", name, len(now.Shards), now.Priorities)
		}
	}
}

func TestAdoptionKeepsReaders(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.readerAt(0)
	for name, c := range map[string]struct {
		args []any
		want topic.AckPolicy
	}{
		"plain": {nil, topic.UntilRead}, "own": {[]any{"x-ack-policy", "delete"}, topic.Delete},
		"stream": {[]any{"x-queue-type", "stream", "x-max-age", "1h"}, topic.Retain},
	} {
		s.createAs(topic.ImplicitKafka, name, 1)
		s.declare(name, c.args...)
		if now := s.find(name).Topic(); now.AckPolicy != c.want || !now.Adopted {
			t.Errorf("%s: %+v", name, now)
		}
	}
}

func TestAdoptionEndangersNoRecords(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.createAs(topic.Explicit, "created", 1)
	s.declare("created")
	if err := s.tryDeclare("created", "x-queue-type", "quorum"); err == nil || s.find("created").Topic().IsQueue() {
		t.Errorf("a topic that was created on purpose became a queue: %v", err)
	}
	s.createAs(topic.ImplicitKafka, "q", 1)
	s.publish("q", "confirmed")
	d := Declaration{Namespace: "/", Name: "q", AutoDelete: true}
	if _, err := s.v.Declare(t.Context(), d); !errors.As(err, new(*InequivalentError)) {
		t.Errorf("an auto-delete declaration of a topic with records: %v", err)
	}
	d.AutoDelete = false
	_, err := s.v.Declare(t.Context(), d)
	s.check(err)
	s.topics, s.v = s.open("n1")
	if n := s.ready("q"); n != 1 {
		t.Errorf("after a restart the adopted queue has %d messages", n)
	}
	s.createAs(topic.ImplicitKafka, "empty", 1)
	_, err = s.v.Declare(t.Context(), Declaration{Namespace: "/", Name: "empty", Exclusive: true, Owner: "c"})
	s.check(err)
	s.check(s.v.OwnerGone(t.Context(), "c"))
	if _, err := s.topics.Find("/", "empty"); err == nil {
		t.Error("an adopted exclusive queue outlives its connection")
	}
}

func TestOnlyAbandonedTopicsOfMQTTAreRemoved(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	stay := []string{"recent", "consumed", "bound", "read", "configured", "declared", "shared"}
	for _, name := range append(stay, "abandoned") {
		s.createAs(topic.ImplicitMQTT, name, 2)
		s.publish(name, "once")
	}
	s.createAs(topic.ImplicitKafka, "kafka", 1)
	s.createAs(topic.Explicit, "created", 1)
	s.consume("consumed", s.holder("h"), newSink(0), true)
	s.check(s.v.router.Bind(t.Context(), exchange.Binding{Namespace: "/", Source: "amq.fanout", Destination: "bound"}))
	s.set("configured", topic.ConfigMaxMessageBytes, "1000")
	s.declare("declared")
	share, err := s.v.shares.begin(s.find("shared").Topic(), "g", []int64{0, 0}) // as an earlier release left it
	s.check(err)
	s.commitOps(share.Do...)
	d := topic.Defaults{Retention: time.Minute, RetentionBytes: -1}
	s.clock.Add(2 * d.Retention.Milliseconds())
	s.publish("recent", "again")
	s.createAs(topic.ImplicitMQTT, "new", 1)
	s.check(s.topics.SweepRetention(t.Context(), d))
	s.check(s.v.RemoveAbandoned(t.Context(), d, func(topics []*topic.Topic, need topic.Need) error {
		need(s.find("read").Topic(), 0, 0, topic.Reader{})
		return nil
	}))
	for _, name := range append(stay, "kafka", "created", "new", "abandoned") {
		if _, err := s.topics.Find("/", name); (err != nil) != (name == "abandoned") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// produceDated appends a record as a Kafka producer does whose clock is off by some time.
func (s *stand) produceDated(tp *topic.Topic, body string, off time.Duration) {
	b := record.NewBuilder()
	b.Append(s.clock.Load()+off.Milliseconds(), nil, []byte(body), nil)
	batch, err := b.Build()
	s.check(err)
	s.commitOps(logstore.AppendBatch(tp.Shards[0], batch))
}

func TestTheTTLOfAdoptedRecordsCountsFromTheirArrival(t *testing.T) {
	t.Parallel()
	for _, off := range []time.Duration{0, time.Hour, -time.Hour} {
		s := newStand(t)
		s.clock.Add((2 * time.Hour).Milliseconds())
		tp := s.createAs(topic.ImplicitKafka, "q", 1)
		for range 40 { // more sweeps than a partition has marks
			s.produceDated(tp, "swept", off)
			s.check(s.topics.SweepRetention(t.Context(), topic.StandardDefaults))
			s.clock.Add(1000)
		}
		s.produceDated(tp, "recent", off)
		s.declare("q", argMessageTTL, 2500)
		for second, want := range []int64{3, 2, 1, 0} {
			if s.topics, s.v = s.open("n1"); s.ready("q") != want {
				t.Errorf("dated %v off: %d are ready after %d s, want %d", off, s.ready("q"), second, want)
			}
			s.clock.Add(1000)
		}
	}
}

func TestARecordFromTheFutureExpiresAtTheTailToo(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.produceDated(s.createAs(topic.ImplicitKafka, "q", 1), "a", time.Hour)
	s.declare("q", argMessageTTL, 5000, "x-requeue", "tail")
	h := s.holder("h")
	s.check(h.Requeue(t.Context(), []Lease{s.get("q", h).lease}, Rejected))
	s.check(s.store.AwaitDurable(t.Context())) // only a readable record expires
	before := s.ready("q")
	if s.clock.Add(5000); before != 1 || s.ready("q") != 0 {
		t.Errorf("%d are ready before the TTL ends, and %d after", before, s.ready("q"))
	}
}
