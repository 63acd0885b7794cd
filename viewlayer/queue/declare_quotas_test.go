package queue

import (
	"errors"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

func operatorPolicy(name string, definition ...any) policy.Policy {
	p := policyOf(name, ".*", definition...)
	p.Operator = true
	return p
}

func TestTheLowestCapAppliesAndDisplacesNoPolicy(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	for _, p := range []policy.Policy{
		policyOf("ordinary", ".*", policy.MaxRetentionMillis, 1), operatorPolicy("zero", policy.MaxRetentionMillis, 0),
		operatorPolicy("text", policy.MaxRetentionBytes, "1GB"), operatorPolicy("mixed", policy.MaxRetentionMillis, 1, "max-length", 1),
	} {
		if s.policies().Check(p) == nil {
			t.Errorf("the policy %s is accepted", p.Name)
		}
	}
	ofQueues := operatorPolicy("b", policy.MaxRetentionMillis, 5)
	ofQueues.ApplyTo = "queues"
	s.put(operatorPolicy("a", policy.MaxRetentionMillis, 9, policy.MaxRetentionBytes, 7))
	s.put(ofQueues)
	s.put(operatorPolicy("c", "max-length", 3))
	s.declare("q")
	s.expectSettings("q", "max-length=3/operator_policy", "max-retention-ms=5/operator_policy")
	if millis, bytes := s.v.retentionCap(s.createAs(topic.ImplicitKafka, "events", 1)); millis != 9 || bytes != 7 {
		t.Errorf("the topic is capped at %d ms and %d bytes", millis, bytes)
	}
}

func TestOnlyPartitionedQueuesCountTowardsThePartitionQuota(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.createAs(topic.ImplicitKafka, "adopted", 1)
	s.check(s.policies().SetLimit(t.Context(), policy.Holder{Name: "/"}, "max-partitions", 1))
	s.declare("plain")
	s.declare("ranked", "x-max-priority", 9)
	for _, name := range []string{"new", "adopted"} {
		_, err := s.v.Declare(t.Context(), Declaration{Namespace: "/", Name: name, Durable: true, Arguments: table("x-partitions", 2)})
		if !errors.As(err, new(*vhostquota.Error)) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
