package imports_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// These tests run in simulated time, so their pauses cost nothing.

var quorumType = amqp.Table{"x-queue-type": "quorum"}

func (s side) says(line string, status int, words ...string) {
	s.t.Helper()
	startCommand(s.t, line+" -http "+s.http).ends(status, words...)
}

func (s side) gateSays(flags string, status int, words ...string) {
	s.t.Helper()
	s.says("import status -may-move -wait 25s "+flags, status, words...)
}

// awaitAPI waits until a response has the words.
func (s side) awaitAPI(path, words string) {
	s.t.Helper()
	awaitLong(s.t, words, func() error {
		text, err := readPage("guest:guest@" + s.http + "/api/" + path)
		if err == nil && !strings.Contains(text, words) {
			return fmt.Errorf("the response is %s", text)
		}
		return err
	})
}

func TestSourceClusterOutageDeletesNothing(t *testing.T) {
	m, here := startMockCluster(t), startPolylog(t)
	m.declare("billing", nil, "#")
	m.declare("old", nil)
	m.join(here)
	m.set(mockState{isDown: true, unbound: "billing", queues: map[string]object{"billing": onStoppedNode}})
	m.delete("old")
	here.gateSays("-queue billing", 1, "unavailable on the source's node 'rabbit@c'")
	m.set(mockState{unbound: "billing"}) // the queue returns before its bindings
	time.Sleep(5 * time.Second)
	here.publish("amq.topic", "key", "kept")
	here.awaitReady("billing", 1)
	here.awaitReady("old", 0)

	m.set(mockState{})
	here.awaitReady("old", -1)
	here.gateSays("-queue billing", 0)
	must(t, m.do(func(ch *amqp.Channel) error { return ch.QueueUnbind("billing", "#", "amq.topic", nil) }))
	here.awaitAPI("exchanges/%2F/amq.topic/bindings/source", "[]")
}

func TestSourceClusterQueueWithCrashedReplicasIsNotDeleted(t *testing.T) {
	m, here := startMockCluster(t), startPolylog(t)
	m.declare("jobs", quorumType)
	m.join(here)
	time.Sleep(20 * time.Second) // a new session postpones all deletions
	m.set(mockState{crashed: "jobs"})
	here.delete("jobs")
	time.Sleep(time.Minute)
	m.awaitReady("jobs", 0)
	m.set(mockState{})
	m.awaitReady("jobs", -1)
}

func TestSourceClusterHiddenBindingsHoldBackPublishers(t *testing.T) {
	m, here := startMockCluster(t), startPolylog(t)
	m.declare("billing", nil, "#")
	m.set(mockState{isDown: true, unbound: "billing", queues: map[string]object{"billing": onStoppedNode}})
	m.join(here)
	here.gateSays("-exchange amq.topic", 1, "bindings are unknown")
	m.set(mockState{})
	here.gateSays("-exchange amq.topic", 0)
}

func TestSourceClusterOutageFailsTheGateAndFinish(t *testing.T) {
	m, here := startMockCluster(t), startPolylog(t)
	m.declare("jobs", quorumType)
	leaderless := mockState{queues: map[string]object{"jobs": {"leader": nil}}}
	for _, c := range []struct {
		mockState
		reason string
	}{
		{leaderless, "no leader"},
		{mockState{crashed: "jobs"}, "no leader"},
		{mockState{queues: map[string]object{"jobs": {"online": mockNodes[:1]}}}, "no majority"},
		{mockState{isPartitioned: true}, "network partition"},
	} {
		m.set(c.mockState)
		importer := m.join(here)
		here.gateSays("-queue jobs", 1, c.reason)
		importer.stop()
		m.importTo(here, "-finish").ends(1, "nothing was finished", c.reason)
	}
	m.set(mockState{})
	m.importTo(here, "-finish").ends(0, "no longer joined")
	m.set(leaderless)
	m.importTo(here, "").ends(1, "no leader")
	m.set(mockState{isDown: true})
	m.importTo(here, "-finish").ends(1, "'rabbit@c' is down")
}

func TestSourceClusterGetsReplicatedQueues(t *testing.T) {
	m, here := startMockCluster(t), startPolylog(t)
	const inherited = "polylog.to.topic.old"
	m.declare(inherited, nil, "#") // as release 0.9.0 has left it
	m.publish("amq.topic", "key", "backlog")
	for _, name := range []string{"old", "new"} {
		here.says("topic create "+name, 0)
		here.says("topic bind "+name+" amq.topic #", 0)
	}
	ch, _ := here.channel()
	_, err := ch.QueueDeclare("mine", false, false, true, false, nil)
	must(t, err)
	must(t, ch.QueueBind("mine", "#", "amq.topic", false, nil))
	deliveries, err := ch.Consume("mine", "", true, false, false, false, nil)
	must(t, err)
	importer := m.join(here)
	m.awaitAPI("queues/%2F/polylog.to.topic.new", `"type":"quorum"`)
	m.awaitAPI("queues/%2F/polylog.for.mine", `"type":"quorum"`)
	m.publish("amq.topic", "key", "event")
	next(t, deliveries, "event")
	here.awaitReady("old", 2)
	here.gateSays("-topic old", 0, "is not replicated")

	m.set(mockState{isDown: true, unbound: inherited, queues: map[string]object{inherited: onStoppedNode}})
	importer.says("its messages may be LOST")
	m.set(mockState{})
	here.awaitStatus("was down, so it may have LOST messages")
}

func TestSourceClusterForwardsPastADeadNode(t *testing.T) {
	m, here := startMockCluster(t), startPolylog(t)
	m.declare("jobs", quorumType)
	m.declare("stuck", nil)
	dead, leave := m.channel()
	_, err := dead.QueueDeclare("polylog.lock", false, false, true, false, nil)
	must(t, err)
	must(t, dead.Qos(1, 0, false))
	held, err := dead.Consume("jobs", "dead", false, false, false, false, nil)
	must(t, err)
	m.publish("", "jobs", "held", "job")
	first := next(t, held, "held") // so this consumer is counted, and takes no more
	m.set(mockState{isDown: true, silent: "stuck", queues: map[string]object{"polylog.lock": onStoppedNode}})

	began := time.Now()
	m.join(here)
	deliveries, _ := here.consume("jobs")
	next(t, deliveries, "job")
	if took := time.Since(began); took > 30*time.Second {
		t.Errorf("forwarding has resumed after %v", took)
	}
	here.gateSays("-queue jobs", 0, "has moved")
	here.gateSays("-queue stuck", 1, "does not respond")

	must(t, first.Ack(false))
	leave()
	m.set(mockState{})
	m.importTo(startPolylog(t), "-follow -both").says("has locked vhost '/' at the source")
}

func TestSourceClusterLinkToAnotherNodeIsALoop(t *testing.T) {
	m := startMockCluster(t)
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{"POLYLOG_REMOTES=[" + m.nodeC + "]"}})
	here := side{t, b.AMQP, b.HTTP}
	add := "link add trial -from exchange:amq.topic -to exchange:amq.topic -from-uri amqp://guest:guest@" + m.nodeC
	here.says(add, 0)
	here.awaitAPI("polylog/links", "rabbit@c.example")
	m.importTo(here, "-both -dry-run").ends(1, "could duplicate or loop")
	here.says("link delete trial", 0)
	m.join(here)
	here.says(add, 0)
	here.awaitAPI("polylog/links", "is being migrated")
}

func TestSourceClusterEffectivePoliciesAreCompared(t *testing.T) {
	m, here := startMockCluster(t), startPolylog(t)
	m.declare("orders", quorumType)
	m.declare("jobs", nil)
	m.says("policy set ttl ^(orders|jobs) message-ttl=2000", 0)
	m.set(mockState{queues: map[string]object{"orders": {"effective_policy_definition": []any{}}}})
	m.join(here)
	here.gateSays("-queue jobs", 0)
	here.gateSays("-queue orders", 1, "{} at the source and {message-ttl=2000} at Polylog")
	m.set(mockState{})
	here.gateSays("-queue orders", 0)
}

// RabbitMQ 3.13 shows a queue's policy only with its statistics, which may be off.
func TestSourceClusterFullQueueDeadLettersOnce(t *testing.T) {
	for name, query := range map[string]string{"statistics": "disable_stats", "no statistics": "?"} {
		t.Run(name, func(t *testing.T) {
			m, here := startMockCluster(t), startPolylog(t)
			m.set(mockState{hidesPolicyIf: query})
			m.declare("dead", nil)
			m.declare("jobs", amqp.Table{"x-max-length": 1, "x-overflow": "reject-publish-dlx", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
			m.publish("", "jobs", "backlog")
			m.importTo(here, "-follow -both -there jobs").says(joined)
			here.publish("", "jobs", "refused")
			time.Sleep(20 * time.Second)
			if n := m.ready("dead"); n != 1 {
				t.Errorf("the message has made %d dead letters", n)
			}
			if name == "statistics" { // the dead letter is certain, so the message does not wait
				here.gateSays("-queue jobs -to source", 0)
			}
		})
	}
}

func TestSourceClusterOldClassicQueueKeepsItsType(t *testing.T) {
	m, both, oneWay := startMockCluster(t), startPolylog(t), startPolylog(t)
	m.declare("old", nil)
	rabbitSide(m.side).put("vhosts/%2F", `{"default_queue_type":"quorum"}`)
	m.set(mockState{queues: map[string]object{"old": {"arguments": object{}}}})
	m.importTo(oneWay, "").ends(0, "they stay classic")
	m.join(both)
	for _, here := range []side{both, oneWay} {
		here.awaitAPI("vhosts/%2F", `"default_queue_type":"quorum"`)
		here.awaitAPI("queues/%2F/old", `"type":"classic"`)
	}
}

func TestSourceClusterTenantMigratesItsVhost(t *testing.T) {
	m, here := startMockCluster(t), startPolylog(t)
	m.declare("jobs", nil, "#")
	m.publish("", "jobs", "job")
	rabbitSide(m.side).put("users/app", `{"password":"secret","tags":""}`)
	importer := m.join(here)
	here.gateSays("", 0)
	importer.stop()

	m.set(mockState{isTenant: true})
	m.says("policy set -operator cap ^jobs max-length=99", 0)
	m.declare("retried", quorumType)
	m.importTo(here, "-both -dry-run").ends(0, "permissions are NOT copied", "other users' connections", "plugins", "have no delivery limit")
	importer = m.join(here)
	here.gateSays("", 0)
	importer.stop()
	m.importTo(here, "-finish").ends(0)
	here.awaitReady("jobs", 1)
	here.awaitAPI("queues/%2F/jobs", `"max-length":99`)
	here.awaitAPI("users", `"app"`) // a hidden user is not a deleted one
}
