package waits

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/e2e/sim/polylog"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestMain(m *testing.M) { polylog.Main(m) }

// waits are those of one operation. The round trips include the client's own.
type waits struct{ syncs, trips float64 }

// In a cluster, the clients use a node that does not lead the replicated log. A figure that is too
// low fails as well, because a sync may be missing. Where requests meet each other, their waits
// depend on the schedule, and the figures are upper limits.
var table = []struct {
	name       string
	prepare    func(*stand) operation
	one, three waits
	isLimit    bool
}{
	{"a confirm", confirm, waits{1, 1}, waits{2, 3}, false},
	{"a confirm among twelve publishers", confirmAmongTwelve, waits{2, 1}, waits{3, 4}, true},
	{"the same, spread over the nodes", confirmOnAllNodes, waits{2, 1}, waits{3, 4}, true},
	{"the same, with random pauses", confirmAfterPauses, waits{2, 1}, waits{4, 4}, true},
	{"a produce", produce, waits{1, 1}, waits{2, 3}, false},
	{"ten produce requests at once", produceTen, waits{2, 1}, waits{4, 5}, true},
	{"a commit of an offset", commitOffset, waits{1, 1}, waits{2, 3}, false},
	{"a commit of an AMQP transaction", commitPublish, waits{1, 1}, waits{2, 4}, false},
	{"a delivery, from its publish", deliver, waits{1, 1}, waits{2, 3}, false},
	{"the same, with workers on all nodes", deliverOnAllNodes, waits{1, 1}, waits{2, 3}, true},
	{"the same, among twelve publishers", deliverAmongTwelve, waits{2, 1}, waits{4, 4}, true},
	{"a delivery, from the previous ack", deliverNext, waits{0, 1}, waits{3, 3}, true},
	{"a get", get, waits{0, 1}, waits{2, 3}, false},
	{"the same, right after an ack", getAfterAck, waits{0, 1}, waits{3, 3}, true},
	{"an empty get, right after an ack", emptyGetAfterAck, waits{0, 1}, waits{0, 2}, false},
	{"a qos, right after an ack", qosAfterAck, waits{1, 1}, waits{2, 3}, false},
	{"declaring a queue that exists", redeclareQueue, waits{0, 1}, waits{0, 2}, false},
	{"the same for an exchange", redeclareExchange, waits{0, 1}, waits{0, 2}, false},
	{"the same for a binding", rebind, waits{0, 1}, waits{0, 2}, false},
	{"a call through exclusive queues", call, waits{0, 2}, waits{4, 6}, false},
	{"consuming direct replies", consumeReplies, waits{1, 1}, waits{2, 3}, false},
	{"closing that channel", closeReplies, waits{1, 1}, waits{2, 3}, false},
	{"cancelling an auto-delete queue", cancelAutoDelete, waits{1, 1}, waits{2, 3}, false},
	{"the same, exclusive, after a reply", cancelAfterReply, waits{1, 1}, waits{2, 3}, false},
	{"closing a connection after a reply", closeAfterReply, waits{1, 1}, waits{2, 3}, false},
	{"a reply through a queue of its own", callWithOwnQueue, waits{2, 4}, waits{10, 14}, false},
	{"an MQTT subscription", subscribeClean, waits{0, 1}, waits{2, 4}, false},
	{"reconnecting a clean MQTT session", reconnectClean, waits{0, 2}, waits{4, 5}, true},
}

// unit is the time of the sync or the round trip that is counted. It is long beside the
// milliseconds for which the broker gathers work, and short beside its timeouts.
const unit = 40 * time.Millisecond

// samples is how often an operation is done.
const samples = 7

func TestOperationsWaitAsTheTableSays(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			t.Parallel()
			sim.Only(t, seed.Of(t))
			sim.Overtake()() // a soak has turned it on, and its stalls would count as waits
			all, node, id := startFollower(t, nodes)
			for i, row := range table {
				do := row.prepare(&stand{t, node, id, fmt.Sprint("row-", i), all})
				syncs := count(do, sim.Costs{Sync: unit, Packet: time.Microsecond})
				trips := count(do, sim.Costs{Sync: time.Microsecond, Packet: unit / 2})
				t.Logf("%-36s %.1f syncs, %4.1f round trips", row.name, syncs, trips)
				got := waits{math.Round(syncs), math.Round(2*trips) / 2}
				want := map[int]waits{1: row.one, 3: row.three}[nodes]
				if got.syncs > want.syncs || got.trips > want.trips || got != want && !row.isLimit {
					t.Errorf("%s waits for %+v, and the table says %+v", row.name, got, want)
				}
			}
		})
	}
}

func TestDeliveryTakesNoMoreRoundsWithANodeDown(t *testing.T) {
	t.Parallel()
	for how, stop := range map[string]func(*harness.Broker) error{"stopped": (*harness.Broker).Stop, "killed": (*harness.Broker).Kill} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			sim.Only(t, seed.Of(t))
			sim.Overtake()()
			all, node, id := startFollower(t, 3)
			s := &stand{t, node, id, "q", all}
			do := deliver(s)
			measure := func() waits {
				syncs := count(do, sim.Costs{Sync: unit, Packet: time.Microsecond})
				trips := count(do, sim.Costs{Sync: time.Microsecond, Packet: unit / 2})
				return waits{math.Round(syncs), math.Round(2*trips) / 2}
			}
			whole := measure()
			status, err := node.Status()
			s.must(err)
			s.must(stop(all[slices.IndexFunc(all, func(b *harness.Broker) bool {
				return b != node && !strings.HasPrefix(status.Order.Leader, b.Name)
			})]))
			time.Sleep(time.Minute) // the node is declared gone
			if got := measure(); got.syncs > whole.syncs || got.trips > whole.trips {
				t.Errorf("a delivery waits for %+v, and for %+v with all nodes up", got, whole)
			}
		})
	}
}

// count returns the wait of an operation, in units. It takes the lower quartile, because some
// samples meet the periodic work of the nodes.
func count(do operation, costs sim.Costs) float64 {
	sim.SetCosts(costs)
	defer sim.SetCosts(sim.Costs{})
	time.Sleep(time.Second) // the nodes measure their disks
	var all []time.Duration
	for len(all) < samples {
		time.Sleep(10*unit + rand.N(5*unit)) // the last one's work ends, and no timer keeps step
		all = append(all, do()...)
	}
	slices.Sort(all)
	return float64(all[len(all)/4]) / float64(unit)
}

// startFollower returns all nodes, the one for the clients, and its Kafka id, or -1 if it is alone.
func startFollower(t *testing.T, nodes int) ([]*harness.Broker, *harness.Broker, int32) {
	c := harness.StartCluster(t, harness.ClusterOptions{Nodes: nodes, Apart: true, Idle: true})
	c.Nodes[0].Single(nodes == 1)
	s := stand{T: t}
	if s.must(c.Start()); nodes == 1 {
		return c.Nodes, c.Nodes[0], -1
	}
	_, err := c.AwaitWhole(time.Minute)
	s.must(err)
	status, err := c.Nodes[0].Status()
	s.must(err)
	at := 0
	if strings.HasPrefix(status.Order.Leader, c.Nodes[0].Name) {
		at = 1
	}
	return c.Nodes, c.Nodes[at], status.Members[at].ID
}
