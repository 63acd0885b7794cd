package queue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func (s *stand) policies() *policy.Table { return s.v.router.Policies() }

func policyOf(name, pattern string, definition ...any) policy.Policy {
	return policy.Policy{Vhost: "/", Name: name, Pattern: pattern, ApplyTo: "all", Definition: table(definition...)}
}

func (s *stand) put(p policy.Policy) {
	s.t.Helper()
	_, err := s.policies().Put(s.t.Context(), p)
	s.check(err)
}

// setPolicy sets the policy "p" for the queue "q", or deletes it if the definition is empty.
func (s *stand) setPolicy(definition ...any) {
	s.t.Helper()
	if p := policyOf("p", "^q$", definition...); len(definition) > 0 {
		s.put(p)
	} else {
		s.check(s.policies().Delete(s.t.Context(), p))
	}
}

// expectSettings checks that a queue has these settings, each as "name=value/origin".
func (s *stand) expectSettings(queue string, want ...string) {
	s.t.Helper()
	t, err := s.topics.Find("/", queue)
	s.check(err)
	settings, err := s.v.Settings(t)
	s.check(err)
	got := " "
	for _, setting := range settings {
		got += fmt.Sprintf("%s=%s/%s ", setting.Name, valueText(setting.Ranked[0].Value), setting.Ranked[0].Origin)
	}
	for _, w := range want {
		if name, isAbsent := strings.CutPrefix(w, "no "); strings.Contains(got, " "+name) == isAbsent {
			s.t.Errorf("queue %s has%swant %s", queue, got, w)
		}
	}
}

func TestPoliciesAndArgumentsMergeAsInRabbitMQ(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	declared := []any{argMessageTTL, 500, "x-max-length", 9, "x-overflow", "drop-head", "x-dead-letter-exchange", "own"}
	s.declare("classic", declared...)
	s.declare("quorum", append(declared, argType, "quorum", argDeliveryLimit, -1)...)
	s.declare("stream", argType, "stream", argMaxAge, "1h", argMaxBytes, 10)
	s.createRetained("events")
	s.put(policyOf("all", "", "message-ttl", 1000, "max-length", 5, "overflow", "reject-publish", "dead-letter-exchange", "theirs", "dead-letter-routing-key", "k"))
	s.put(policyOf("for streams", "", "max-age", "2h", "max-length-bytes", 99))
	operator := policyOf("operator", "", "max-length", 7, "delivery-limit", 3)
	operator.Operator = true
	s.put(operator)
	both := []string{"message-ttl=500/argument", "max-length=5/policy", "dead-letter-exchange=own/argument", "dead-letter-routing-key=k/policy"}
	s.expectSettings("classic", append(both, "overflow=drop-head/argument", "no delivery-limit")...)
	s.expectSettings("quorum", append(both, "overflow=reject-publish/policy", "delivery-limit=3/operator_policy", "consumer-timeout=1800000/default")...)
	s.expectSettings("stream", "max-age=2h/policy", "max-length-bytes=99/policy", "no retention-ms", "no max-length=")
	s.expectSettings("events", "ack-policy=retain/default", "no max-")
	stream := s.find("stream").Topic()
	if c := stream.Config; c[topic.ConfigRetentionMillis] != "7200000" || c[topic.ConfigRetentionBytes] != "99" {
		t.Errorf("the stream has the settings %v", c)
	}
	if err := s.topics.Alter(t.Context(), stream, []topic.Change{{Name: topic.ConfigRetentionBytes, Value: "5"}}); err == nil {
		t.Error("a setting that the policy overrides was taken")
	}
	s.declare("classic", declared...) // only the declared arguments are compared

	higher := policyOf("z", "^cl", "expires", 60_000)
	higher.Priority = 1
	s.put(higher)
	s.expectSettings("classic", "expires=60000/policy", "max-length=9/argument")
	s.check(s.policies().Delete(t.Context(), higher))
	s.expectSettings("classic", "no expires", "max-length=5/policy")
}

func TestAMessageKeepsTheTTLOfItsArrival(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q")
	e := s.v.NewExpirer()
	s.publish("q", "backlog")
	s.expireAfter(e, 5000)
	s.setPolicy("message-ttl", 1000)
	s.publish("q", "short")
	s.expireAfter(e, 500)
	s.setPolicy()
	s.publish("q", "for ever")
	s.topics, s.v = s.open("n1")
	s.expireAfter(s.v.NewExpirer(), 60_000)
	s.expectAll("q", "backlog", "for ever")

	e = s.v.NewExpirer()
	s.publish("q", "watched without a TTL")
	s.expireAfter(e, 1)
	s.expectAll("q", "watched without a TTL")
	s.setPolicy("message-ttl", 1000, "expires", 5000)
	if steps := s.find("q").rules().earlierTTLs; steps != nil {
		t.Errorf("an empty queue keeps the steps %v", steps)
	}
	s.publish("q", "expires")
	s.expireAfter(e, 1000)
	s.expectStored("q", 0)
	s.expireAfter(e, 5000)
	s.expectQueue("q", false)
	s.expectNoUseKeys()
}

func TestManyChangesOfTheTTLExpireNothingEarly(t *testing.T) {
	t.Parallel()
	steps := ttlSteps{{1, never}}
	for i := range int64(3 * ttlStepsMax) {
		steps = parseTTLSteps(steps.with(ttlStep{i + 2, i}).encode())
	}
	if len(steps) != ttlStepsMax || steps.at(0, 0) != never || steps.at(3*ttlStepsMax, 0) != 3*ttlStepsMax-1 {
		t.Errorf("the steps are %v", steps)
	}
}

func TestAPolicyChangesTheLimitOfALiveQueue(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("dead")
	s.declare("q")
	s.offer("q", "held", "1", "2", "3")
	h := s.holder("h")
	held := s.get("q", h)
	s.setPolicy("max-length", 2, "dead-letter-exchange", "", "dead-letter-routing-key", "dead")
	s.expireAfter(s.v.NewExpirer(), arrivalGrace)
	s.expectAll("dead", "1")
	s.setPolicy("max-length", 3, "overflow", "reject-publish")
	s.check(h.Requeue(t.Context(), []Lease{held.lease}, Nacked))
	refused := []int{s.offer("q", "x")}
	for _, most := range []int{6, 7} { // the queue has 6 bytes
		s.setPolicy("max-length-bytes", most, "overflow", "reject-publish")
		refused = append(refused, s.offer("q", "y"))
	}
	s.setPolicy()
	if refused = append(refused, s.offer("q", "z")); !slices.Equal(refused, []int{1, 1, 0, 0}) {
		t.Errorf("%v were refused", refused)
	}
	s.expectAll("q", "held", "2", "3", "y", "z")
}

func TestParkedLettersAndRetriesOutliveTheirPolicy(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", append(lettersTo("dead"), argType, "quorum")...)
	s.setPolicy("dead-letter-strategy", "at-least-once", "delayed-retry-type", "all", "delayed-retry-min", 1000)
	s.publish("q", "parked")
	s.rejectAll("q")
	s.publish("q", "delayed")
	h := s.holder("h")
	s.check(h.Requeue(t.Context(), s.holdAll("q", h), Nacked))
	s.setPolicy()
	s.expectWaiting(0, 1)
	s.declare("dead")
	s.expireAfter(s.v.NewExpirer(), 2000)
	s.expectAll("dead", "parked")
}

func TestPolicyHasTheSettingsOfATopic(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q")
	s.setPolicy("ack-policy", "retain", "partitions", 3, "record-key-from", "message-id", "retention-ms", 5)
	s.publish("q", "kept")
	s.expectAll("q", "kept")
	s.expectStored("q", 1)
	s.set("q", topic.ConfigRetentionMillis, "9")
	s.expectSettings("q", "ack-policy=retain/policy", "partitions=3/policy", "record-key-from=message-id/policy", "retention-ms=9/setting")
	s.setPolicy()
	s.expectSettings("q", "ack-policy=delete/default", "partitions=3/setting", "no record-key-from", "retention-ms=9/setting")
	if n := s.ready("q"); n != 0 {
		t.Errorf("%d settled messages have come back", n)
	}
}

func TestAdoptedTopicGetsItsPolicyAndKeepsItsRecords(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.setPolicy("message-ttl", 10)
	s.createAs(topic.ImplicitKafka, "q", 1)
	s.publish("q", "early")
	s.clock.Add(5000)
	s.declare("q")
	s.publish("q", "late")
	s.clock.Add(5000)
	s.expectAll("q", "early")
}

// Store is all that a crash leaves of a Put.
func TestAnotherNodeFinishesAChange(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, "a", "b")
	a, b := c.nodes["a"], c.nodes["b"]
	a.declare("q")
	_, err := a.policies().Store(t.Context(), policyOf("p", "q", "max-length", 1))
	a.check(err)
	c.passed(b)
	for f, i := b.policies().NewFinisher(), 0; i < 2; i++ {
		_, err = f.Round(t.Context())
		b.check(err)
	}
	b.expectSettings("q", "max-length=1/policy")
	if n := b.store.Count("policy-due/"); n > 0 {
		t.Errorf("%d changes are still due", n)
	}
}

func TestNoQueueMissesAChangeOrExceedsTheLimit(t *testing.T) {
	t.Parallel()
	const most, last = 150, 12
	c := newCrowd(t, "a", "b", "c")
	a := c.nodes["a"]
	a.createRetained("no queue")
	a.check(a.policies().SetLimit(t.Context(), policy.Holder{Name: "/"}, policy.MaxQueues, most))
	var wg sync.WaitGroup
	var declared atomic.Int64
	for name, s := range c.nodes {
		wg.Go(func() {
			for i := 0; ; i++ {
				if err := s.tryDeclare(fmt.Sprint(name, i)); errors.As(err, new(*LimitError)) {
					return
				} else if err != nil {
					t.Error(err)
					return
				}
				declared.Add(1)
			}
		})
		wg.Go(func() {
			for i := range last + 1 {
				if _, err := s.policies().Put(t.Context(), policyOf(name, "^"+name, "max-length", i)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	c.passed(a)
	all, err := a.topics.List("/")
	a.check(err)
	for _, q := range all {
		if q.IsDeclared() {
			a.expectSettings(q.Name, fmt.Sprintf("max-length=%d/policy", last))
		}
	}
	if declared.Load() != most {
		t.Errorf("%d queues were declared, want %d", declared.Load(), most)
	}
}

// Each rule is read several times on a message's way, and may change in between.
func TestRulesChangeWhileMessagesDie(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("dead")
	s.declare("q")
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			s.setPolicy("dead-letter-exchange", "", "dead-letter-routing-key", "dead", "max-length-bytes", 1<<20)
			s.setPolicy()
		}
	})
	for range 40 {
		s.publish("q", "a", "b", "c", "d", "e")
		s.rejectAll("q")
	}
	stop()
	wg.Wait()
	counts := s.v.DeathCounts()[0]
	if s.ready("q") != 0 || counts.DeadLettered != s.ready("dead") || counts.DeadLettered+counts.Dropped != 200 {
		t.Errorf("%+v, with %d dead letters and %d messages left", counts, s.ready("dead"), s.ready("q"))
	}
}

func TestAPolicyMakesRoomOnAFullDisk(t *testing.T) {
	t.Parallel()
	const segment = 64 << 10
	s, disk := newStand(t), vfs.NewMem()
	store, err := logstore.Open(logstore.Options{Dir: "log", FS: disk, SegmentBytes: segment, CheckpointBytes: segment})
	s.check(err)
	defer store.Close() // the test is over
	s.store = store
	s.topics, s.v = s.open("n1")
	s.declare("q")
	disk.SetCapacity(16 * segment)
	var g publish.WriteBatch
	s.check(g.Add([]*topic.Topic{s.find("q").t}, &message.Published{Body: make([]byte, 4000)}, s.clock.Load()))
	for err == nil {
		err = g.Commit(t.Context(), store, logstore.Txn{})
	}
	if !isDiskFull(err) {
		t.Fatal(err)
	}
	s.setPolicy("max-length", 1)
	s.expireAfter(s.v.NewExpirer(), arrivalGrace)
	s.expectStored("q", 1)
}
