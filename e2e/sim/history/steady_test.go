package history

import (
	"maps"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// A cluster deals only to workers that wait at a calm queue (docs/internals/queues.md#dispatch-on-append).
// Most histories have a feature that forbids it, or workers that keep requeueing and leaving. In a
// steady history most messages are assigned, so that the faults meet claims of that kind.

// steadyEvery is how many histories of three nodes there are for a steady one.
const steadyEvery = 3

// undealt are the features with which a queue is never assigned. A quorum queue has priorities here.
var undealt = []string{"priority", "quorum", "partitions", "tail", "single", "ttl", "drop-head", "reject", "direct"}

// dealable returns the kinds of clients beside which a queue can be assigned.
func dealable(table map[string]clientKind) map[string]clientKind {
	table = maps.Clone(table)
	maps.DeleteFunc(table, func(_ string, kind clientKind) bool { return kind.transacts || kind.takes && kind.hasLocks })
	return table
}

// addWaitingWorkers adds consumers, of which most will be on different nodes.
func (d *drawer) addWaitingWorkers(f *flow) {
	for range 1 + d.IntN(3) {
		d.add("read", f.name, pick(d.Rand, "amqp", "amqp", "amqp10", "stomp", "amqp-tx"))
	}
}

// countMetric adds a node's assigned or slid messages to the summary. It misses the last moments of a
// process.
func (w *world) countMetric(b *harness.Broker, name string) {
	for last := 0.0; ; time.Sleep(2 * time.Second) {
		n, err := admin.ReadMetric(b, "polylog_queue_"+name+"_total")
		if err != nil {
			continue
		}
		if n < last { // the node has started anew
			last = 0
		}
		w.journal.Lock()
		w.journal.counts[name] += int(n - last)
		w.journal.Unlock()
		last = n
	}
}

func TestASteadyQueueIsAssignedThroughAKill(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	const clients = "write a amqp; write a kafka; read a amqp; read a amqp10; read a stomp"
	expectCounted(t, 3, "for 8s; steady; queue a; "+clients+"; 6s+1s kill n2", "dealt")
}
