package oracle

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore/seed"
)

const clusterSeeds = 5

// clusterPatience is how long RabbitMQ may take to start a node or elect leaders on a busy machine.
const clusterPatience = 5 * time.Minute

var faults = []string{"restart", "kill", "partition"}

// The importer reaches three RabbitMQ nodes without a cluster name through HAProxy. Each seed plays
// a fault of one node, and then a random company on the cluster that has recovered.
func TestRealRabbitMQClusterBehindHAProxy(t *testing.T) {
	seed.Soak(t)
	for _, release := range []string{"3.10", "3.13", "4.2"} {
		t.Run(release, func(t *testing.T) {
			all, cluster := newTally(t), launchSourceCluster(t, release)
			seeds := seed.Draw(1)
			for i, s := range seeds[:min(len(seeds), clusterSeeds)] {
				if kinds := uint64(len(faults)); len(seeds) > 1 { // so that each fault occurs
					s = s>>32*kinds + uint64(i)%kinds
				}
				t.Run(fmt.Sprint(s), func(t *testing.T) {
					r := rand.New(rand.NewPCG(s, 0))
					nodes, algorithm := slices.Clone(cluster.Nodes), pick(r, "first", "roundrobin")
					victim := r.IntN(len(nodes))
					nodes[0], nodes[victim] = nodes[victim], nodes[0]
					proxy, err := harness.LaunchHAProxy(algorithm, nodes...)
					must(t, err)
					defer proxy.Close() // it has no state
					at := &site{nodes: len(nodes), cluster: cluster, isBalanced: true, side: rabbitSide{amqp: []string{proxy.Address}, http: proxy.OwnAddress}}
					t.Run("fault", func(t *testing.T) {
						seed.Tell(t, s)
						f := &failure{t: t, site: at, kind: faults[s%uint64(len(faults))], victim: victim, nodes: nodes}
						t.Logf("a %s of node %d, with HAProxy's algorithm %s", f.kind, victim, algorithm)
						f.play(s, all)
					})
					t.Parallel() // the companies mostly wait, so they run together after the last fault
					t.Run("company", func(t *testing.T) { compareRabbitMQ(t, s, at, all) })
				})
			}
		})
	}
}

func launchSourceCluster(t *testing.T, release string) *harness.PeerCluster {
	network, err := harness.NewNetwork()
	seed.Needs(t, "network namespaces", err)
	if release == "4.2" {
		release = ""
	}
	cluster, err := harness.LaunchRabbitMQInNetwork(network, release, 3, "management.tcp.port = "+harness.OwnPort, "cluster_partition_handling = pause_minority")
	must(t, err)
	t.Cleanup(func() { must(t, cluster.Close()) })
	must(t, awaitRunning(cluster.Nodes, len(cluster.Nodes)))
	must(t, (&site{side: *sideOf(cluster.Nodes[0])}).addUsers())
	return cluster
}

func sideOf(nodes ...*harness.Peer) *rabbitSide {
	s := &rabbitSide{name: "there", http: nodes[0].OwnAddress}
	for _, n := range nodes {
		s.amqp = append(s.amqp, n.Address)
	}
	return s
}

// awaitRunning waits until each of the nodes reports that so many are running.
func awaitRunning(nodes []*harness.Peer, count int) (err error) {
	for _, n := range nodes {
		err = errors.Join(err, slowly(time.Second, clusterPatience, fmt.Sprint(count, " running nodes"), func() error {
			var listed []struct{ Running bool }
			text, err := sideOf(n).api(http.MethodGet, "nodes?columns=running", nil)
			if err = cmp.Or(err, json.Unmarshal([]byte(text), &listed)); err == nil && strings.Count(text, "true") != count {
				return errors.New(text)
			}
			return err
		}))
	}
	return err
}

// failure plays a node's fault under load. Both plays run at once in their own vhosts, because
// RabbitMQ's losses depend on the timing of the fault.
type failure struct {
	t      *testing.T
	site   *site
	kind   string
	victim int             // its index in the cluster
	nodes  []*harness.Peer // the victim comes first
}

func (f *failure) play(s uint64, all *tally) {
	t, polylog := f.t, harness.StartCluster(f.t, harness.ClusterOptions{}).Nodes
	here := &rabbitSide{name: "here", http: polylog[0].HTTP}
	for _, node := range polylog {
		here.amqp = append(here.amqp, node.AMQP)
	}
	newPlay := func(name string, here *rabbitSide) *rabbitPlay {
		p := &rabbitPlay{t: t, site: f.site, vhost: fmt.Sprint("fault-", name, s), old: sideOf(f.nodes[1:]...), here: here}
		p.put("vhosts/"+p.vhost, nil)
		p.permit("guest", allNames)
		t.Cleanup(p.close)
		return p
	}
	alone, moved := newPlay("alone", sideOf(f.nodes[1:]...)), newPlay("moved", here)
	moved.nodes, moved.operator = polylog, newOperator(t, polylog[0])
	moved.operator.noise = "probe"
	loads := []*load{newLoad(alone, f.nodes), newLoad(moved, f.nodes)}
	moved.join()
	for _, l := range loads {
		l.startReaders()
	}
	gate := func(flags string, want int) {
		must(t, slowly(time.Second, patience, fmt.Sprintf("the gate's status %d for %q", want, flags), func() error {
			if output, status := moved.operator.run("import status -may-move -vhost "+moved.vhost+flags, nil); status != want {
				return errors.New(output)
			}
			return nil
		}))
	}
	gate(" -topic topic", 0)
	enter := func(phase string, isWanted func(route) bool) {
		for _, l := range loads {
			l.phase.Store(&phase)
		}
		if isWanted != nil { // the second wait is what the migration adds to RabbitMQ's recovery
			loads[0].awaitFlow(phase, isWanted, clusterPatience)
			loads[1].awaitFlow(phase, isWanted, patience)
		}
	}
	for _, l := range loads {
		l.startPublishers()
	}
	enter(healthy, func(route) bool { return true })

	enter(failing, nil)
	repair := f.begin()
	must(t, awaitRunning(f.nodes[1:2], len(f.nodes)-1))
	// RabbitMQ 4 keeps serving in a minority, so the load balancer may keep the importer there.
	if f.kind == "partition" && !f.site.isVersion3() {
		enter(down, nil)
		loads[0].awaitFlow(down, route.survives, clusterPatience)
	} else {
		enter(down, route.survives)
	}
	gate(" -queue stranded-in", 1)
	if output, status := moved.operator.run(moved.command()+" -finish -dry-run", nil); status == 0 {
		t.Errorf("-finish would succeed while a node is down:\n%s", output)
	}
	enter(returning, nil)
	must(t, errors.Join(repair(), awaitRunning(f.nodes, len(f.nodes))))
	gate("", 0)
	enter(recovered, func(route) bool { return true })

	for _, l := range loads {
		l.end()
	}
	moved.finish(false, nil)
	for _, fault := range all.judge(loads[0].outcome(), loads[1].outcome(), func(f fact, isMissing bool) excuse {
		return map[bool]excuse{true: sparedHarm}[isMissing]
	}) {
		t.Error(fault)
	}
	if said := moved.operator.said(); strings.Contains(said, "deleted queue") || strings.Contains(said, "may have LOST") || strings.Contains(said, "may be LOST") {
		t.Error("the importer has deleted a queue, or reported a loss")
	}
}

const sparedHarm excuse = "better: only RabbitMQ alone has lost or nacked messages in a phase"

// begin causes the fault, and returns the function that ends it.
func (f *failure) begin() (repair func() error) {
	node := f.nodes[0]
	repair, err := node.Begin, error(nil)
	switch f.kind {
	case "restart":
		err = node.Stop()
	case "kill":
		err = node.Kill()
	default:
		repair, err = f.site.cluster.Network.Isolate(f.victim)
	}
	must(f.t, err)
	once := sync.OnceValue(repair)
	f.t.Cleanup(func() { must(f.t, errors.Join(once(), awaitRunning(f.nodes, len(f.nodes)))) }) // for the next seed
	return once
}
