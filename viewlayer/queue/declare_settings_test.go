package queue

import (
	"errors"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// set changes a setting of a topic.
func (s *stand) set(name, setting, value string) {
	s.t.Helper()
	t, err := s.topics.Find("/", name)
	s.check(err)
	s.check(s.topics.Alter(s.t.Context(), t, []topic.Change{{Op: topic.Set, Name: setting, Value: value}}))
}

// stored returns how many records the topic has.
func (s *stand) stored(name string) (n int64) {
	s.t.Helper()
	for _, sh := range s.find(name).Topic().Shards {
		live, err := s.store.Live(sh)
		s.check(err)
		n += live
	}
	return n
}

func (s *stand) tryDeclare(name string, args ...any) error {
	_, err := s.v.Declare(s.t.Context(), Declaration{Namespace: "/", Name: name, Durable: true, Arguments: table(args...)})
	return err
}

func TestLiveQueueFollowsItsAckPolicy(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q")
	s.publish("q", "a", "b", "c", "d")
	h := s.holder("h")
	held := s.takeSome("q", h, 3)
	for i, step := range []struct {
		policy string
		stored int64
	}{{"delete", 3}, {"retain", 3}, {"delete", 2}} {
		s.set("q", topic.ConfigAckPolicy, step.policy)
		s.check(h.Settle(t.Context(), []Lease{held[i].lease}))
		if stored, ready := s.stored("q"), s.ready("q"); stored != step.stored || ready != 1 {
			t.Fatalf("%+v: %d records are stored and %d ready", step, stored, ready)
		}
	}
}

func TestRedeclarationComparesDeclaredArgumentsOnly(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("plain")
	s.declare("kept", "x-ack-policy", "retain", "x-retention-ms", 5000)
	if kept := s.find("kept").Topic(); kept.AckPolicy != topic.Retain || kept.Config[topic.ConfigRetentionMillis] != "5000" || !kept.IsQueue() {
		t.Fatalf("the arguments made %+v", kept)
	}
	s.set("plain", topic.ConfigAckPolicy, "until-read")
	s.set("kept", topic.ConfigAckPolicy, "delete")
	s.declare("plain")
	s.declare("plain", "x-ack-policy", "until-read")
	s.declare("kept", "x-ack-policy", "retain", "x-retention-ms", 5000)
	if policy := s.find("kept").Topic().AckPolicy; policy != topic.Delete {
		t.Errorf("a redeclaration changed the policy to %v", policy)
	}
	if err := s.tryDeclare("plain", "x-ack-policy", "retain"); !errors.As(err, new(*InequivalentError)) {
		t.Errorf("a declaration with another policy: %v", err)
	}
}

func TestBadSettingsAreRefusedByName(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	for _, args := range [][]any{
		{"x-ack-policy", "forever"}, {"x-ack-policy", true}, {"x-retention-ms", -2}, {"x-retention-bytes", "much"},
		{"x-record-key-from", "json:"}, {"x-ack-policy", "delete", "x-queue-type", "stream"},
	} {
		if err := s.tryDeclare("q", args...); !errors.As(err, new(*ArgumentError)) || !strings.Contains(err.Error(), args[0].(string)) {
			t.Errorf("%v: %v", args, err)
		}
	}
	s.declare("q", "x-message-ttl", 1000)
	for name, value := range map[string]string{topic.ConfigCleanupPolicy: "compact", topic.ConfigTimestampType: "CreateTime"} {
		err := s.topics.Alter(t.Context(), s.find("q").Topic(), []topic.Change{{Op: topic.Set, Name: name, Value: value}})
		if !errors.As(err, new(*topic.ConfigError)) {
			t.Errorf("%s=%s on a queue: %v", name, value, err)
		}
	}
}
