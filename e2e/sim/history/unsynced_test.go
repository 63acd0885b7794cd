package history

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// A single node delivers some messages before their fsync. The faults in this file hold the fsync
// while clients and operators work on such messages. The rule "unsynced" checks that everything
// else waits. Early delivery is no excuse under any other rule.

const earlySetting = "sync.deliver_early"

// addEarlyDelivery draws transient messages, the setting, and held fsyncs.
func (d *drawer) addEarlyDelivery(length time.Duration) {
	if d.nodes > 1 || d.IntN(3) == 0 {
		return
	}
	d.add("transient")
	if value := pick(d.Rand, "", "", "", "", "all", "all", "all", "none"); value != "" {
		d.add("set", earlySetting+"="+value)
	}
	target := pick(d.Rand, d.flows...)
	if d.IntN(4) > 0 {
		target = d.addEarlyQueue()
	}
	for range 1 + d.IntN(3) {
		at := between(d.Rand, time.Second, length)
		if d.IntN(2) == 0 { // the fault is skipped while the node has another
			d.addFault("calm", at-time.Second)
		}
		end := d.addFault(pick(d.Rand, "unsynced", "unsynced-crash"), at)
		if command := pick(d.Rand, "purge", "move", "hold", "policy", "grow", "redrive"); faults[command].fits(target) {
			d.addFault(command, between(d.Rand, at, end), target.name)
		}
	}
	d.sort()
}

// alwaysSynced are features with which a queue waits for the fsync by default.
var alwaysSynced = []string{"quorum", "retain", "priority", "drop-head", "reject"}

// addEarlyQueue adds a classic queue that deletes on ack. Most other queues keep their records for
// a group or a session, and so deliver nothing early by default.
func (d *drawer) addEarlyQueue() *flow {
	f := newFlow("e", true)
	d.flows = append(d.flows, f)
	d.add("queue", f.name)
	for _, name := range some(d.Rand, features)[:d.IntN(8)] {
		if !slices.Contains(alwaysSynced, name) && features[name].writer == "" && f.turnOn(name) {
			d.add("with", f.name, name)
		}
	}
	d.add("write", f.name, pick(d.Rand, "amqp", "amqp", "amqp", "amqp10", "stomp"))
	d.add("read", f.name, pick(d.Rand, "amqp", "amqp10", "stomp", "turns"))
	others := maps.Clone(readers)
	maps.DeleteFunc(others, func(_ string, kind clientKind) bool { return !kind.takes && !kind.owedNone })
	d.addClients("write", writers, f, pick(d.Rand, 0, 0, 0, 1))
	d.addClients("read", others, f, pick(d.Rand, 0, 0, 1, 2))
	return f
}

// drawsTransient is rarely false in a transient history, because a persistent message makes the
// messages behind it wait for its fsync too.
func (v *visit) drawsTransient() bool { return v.script.has("transient") && v.rand.IntN(24) > 0 }

func deliveryMode(transient bool) uint8 {
	if transient {
		return amqp.Transient
	}
	return amqp.Persistent
}

// holdSyncs blocks all fsyncs and starts a short rush. The caller restores the disks.
func (w *world) holdSyncs(hold time.Duration) {
	for _, b := range w.cluster.Nodes {
		b.Host().SetDisk(sim.DiskFault{Hung: true})
		if rand.IntN(3) == 0 {
			dropClients(w, b, 2*hold)
		}
	}
	for _, f := range w.flows {
		go rush(w, f, min(hold, 60*time.Millisecond))
	}
	time.Sleep(hold)
}

func delaySyncs(w *world, hold time.Duration) {
	w.holdSyncs(hold)
	for _, b := range w.cluster.Nodes {
		b.Host().SetDisk(w.usualDisk())
	}
}

// crashBeforeSync ends the nodes while their fsyncs are held. A kill keeps the unsynced writes.
func crashBeforeSync(w *world, hold time.Duration) {
	w.holdSyncs(hold)
	restartAll(func(b *harness.Broker) error {
		defer b.Host().SetDisk(w.usualDisk())
		if rand.IntN(4) == 0 {
			return b.Kill()
		}
		return b.CutPower()
	})(w, 0)
}

// checksSyncs is false if the log never asks for an fsync. The rule "lost" covers those histories.
func (w *world) checksSyncs() bool { return !w.isCluster() && w.script.setting("sync.policy") != "os" }

// isUnsynced reports whether a message cannot be on a single node's disk yet.
func (w *world) isUnsynced(m *message) bool {
	return w.checksSyncs() && !w.cluster.Nodes[0].Host().HasSyncedSince(m.sent)
}

// checkSynced is called for an event that must follow the message's fsync. The caller holds mu.
func (v *visit) checkSynced(m *message, event string) {
	if v.checksSyncs() {
		v.judged(checkFsync)
	}
	if v.isUnsynced(m) {
		v.wrong("unsynced", "%s got %s of %d from %s before its fsync", v.name, event, m.number, m.by.name)
	}
}

// checkSyncedDelivery is checkSynced for a delivery. The caller holds mu.
func (v *visit) checkSyncedDelivery(m *message) {
	if v.isUnsynced(m) && v.mayGetUnsynced(m) {
		v.judges(checkFsync, true)
		v.note("early deliveries", "%s: has %d before its fsync", v.name, m.number)
		return
	}
	v.checkSynced(m, "a delivery")
}

// mayGetUnsynced reports whether sync.deliver_early allows this delivery before the fsync.
func (v *visit) mayGetUnsynced(m *message) bool {
	// A writer that resends relies on the broker to recognize a repetition after a power failure.
	usesKafka := v.roams.Load() || m.by.roams.Load()
	if usesKafka || m.transacted || m.by.kind.resends || v.kind.takes && v.flow.has("quorum") {
		return false
	}
	switch v.script.setting(earlySetting) {
	case "all":
		return true
	case "none":
		return false
	}
	return m.transient && !slices.ContainsFunc(m.flows, func(f *flow) bool {
		return !f.isQueue || f.declaration()["x-ack-policy"] != nil
	})
}

func TestHistoriesAnswerMessagesBeforeTheirFsync(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	const steps = "for 4s; syncs 10ms; queue a; with a dead; write a amqp; read a amqp; read a amqp10; " +
		"1s+500ms unsynced; 1200ms+0s purge a; 3s+500ms unsynced-crash; "
	for _, more := range []string{"transient", "set sync.deliver_early=all; write a mqtt; read a session"} {
		expectCounted(t, 1, steps+more, "early deliveries", "early answers")
	}
}

// With sync.policy=interval, the broker behaves as if the fsync before a confirm were missing.
func TestAMissingFsyncIsFoundWithoutAPowerFailure(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	steps := mustParse(t, "for 3s; transient; set sync.policy=interval; queue a; write a amqp; read a amqp")
	if o := (history{1, 1, steps}).run(t.Context()); o.rule != "unsynced" {
		t.Errorf("the missing fsync is not found: %v", o)
	}
}
