package faults

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// routineDisk is the size of each node's disk. The disk alarm begins when half of it is used.
const routineDisk = 256 << 20

// routine is a cluster that serves careless clients (routine_clients_test.go) during routine
// operations. Every confirmed job must get a result from each worker, and reach each consumer.
type routine struct {
	*routineClients
	random *rand.Rand
}

// routineOperation calls meanwhile once, at its most disruptive moment.
type routineOperation struct {
	name   string
	apply  func(r routine, meanwhile func())
	blocks bool // the publishers
}

var (
	routineAlarm    = routineOperation{"a disk alarm", routine.fillDisks, true}
	routineQuota    = routineOperation{"a quota", routine.exceedQuota, true}
	routineRoll     = routineOperation{"a rolling restart", routine.restartNodes, false}
	routineKill     = routineOperation{"a kill", routine.killNode, false}
	routineRedeploy = routineOperation{"a worker restart", routine.restartWorkers, false}
)

// This is the short form, which scripts/chaos.sh runs.
func TestRoutineOperationsLoseNothing(t *testing.T) {
	r := startRoutine(t)
	r.play(routineRoll)
	r.play(routineAlarm, routineRedeploy)
	r.play(routineQuota, routineKill)
}

func TestRoutineOperationsAloneAndInPairs(t *testing.T) {
	r := startRoutine(t)
	all := []routineOperation{routineAlarm, routineQuota, routineRoll, routineKill, routineRedeploy}
	var rounds [][]routineOperation
	for i, first := range all {
		rounds = append(rounds, []routineOperation{first})
		for _, second := range all[i+1:] {
			rounds = append(rounds, []routineOperation{first, second})
		}
	}
	for _, i := range r.random.Perm(len(rounds)) {
		r.play(rounds[i]...)
	}
}

func startRoutine(t *testing.T) routine {
	seed.Soak(t)
	seed.NeedsDisks(t, harness.SmallDisks())
	c := harness.StartCluster(t, harness.ClusterOptions{
		DiskBytes: routineDisk,
		// A node with blocked publishers uses its whole shutdown timeout.
		Args: []string{"--set", "storage.segment_bytes=4MiB", "--set", "storage.free_min=128MiB", "--set", "shutdown.timeout=3s"},
	})
	must(t, admin.AwaitSettled(c))
	r := routine{startRoutineClients(t, c), seed.Rand(t)}
	r.awaitCaughtUp("the start")
	return r
}

// play applies each operation during the previous one. Those that block publishers must come first.
// Jobs pile up beforehand, because the workers would otherwise be idle during a block.
func (r routine) play(operations ...routineOperation) {
	var names []string
	for _, o := range operations {
		names = append(names, o.name)
	}
	for _, queue := range routineWorkers {
		r.command("queue pause " + queue)
	}
	r.awaitConfirms(20)
	blocking := slices.DeleteFunc(slices.Clone(operations), func(o routineOperation) bool { return !o.blocks })
	r.nest(blocking, func() {
		for _, queue := range routineWorkers {
			r.command("queue resume " + queue)
		}
		if len(blocking) > 0 {
			time.Sleep(2 * time.Second) // the workers run into the block
		}
		r.nest(operations[len(blocking):], func() {})
	})
	r.awaitCaughtUp(strings.Join(names, " with "))
}

func (r routine) nest(operations []routineOperation, innermost func()) {
	if len(operations) == 0 {
		innermost()
		return
	}
	r.t.Logf("%s begins", operations[0].name)
	operations[0].apply(r, func() { r.nest(operations[1:], innermost) })
}

// fillDisks fills all disks, because stopping the only full node would end the alarm.
func (r routine) fillDisks(meanwhile func()) {
	for _, b := range r.cluster.Nodes {
		defer traffic.Occupy(r.t, b, routineDisk/2)()
	}
	r.awaitBlocked()
	meanwhile()
}

func (r routine) exceedQuota(meanwhile func()) {
	r.command("limit set max-storage-bytes 1")
	r.awaitBlocked()
	meanwhile()
	r.command("limit set max-storage-bytes 1GiB")
}

func (r routine) restartNodes(meanwhile func()) {
	for turn, i := range r.random.Perm(len(r.cluster.Nodes)) {
		must(r.t, r.cluster.Nodes[i].Stop())
		if turn == 0 {
			meanwhile()
		}
		r.startNodes()
	}
}

// killNode costs the cluster its majority if another node is restarting.
func (r routine) killNode(meanwhile func()) {
	running := slices.DeleteFunc(slices.Clone(r.cluster.Nodes), (*harness.Broker).Ended)
	must(r.t, running[r.random.IntN(len(running))].Kill())
	meanwhile()
	r.startNodes()
	if len(running) < len(r.cluster.Nodes) {
		// Without a majority, the stopped nodes stayed in the metadata, so librdkafka waits up to 10 s
		// before it connects to them again. If one leaves meanwhile, librdkafka 2.16 fails its queued
		// OffsetForLeaderEpoch on two threads that take the same locks in opposite order.
		time.Sleep(12 * time.Second)
	}
}

// startNodes starts the stopped nodes after a downtime in which the clients can notice them.
func (r routine) startNodes() {
	time.Sleep(time.Duration(1000+r.random.IntN(2000)) * time.Millisecond)
	must(r.t, r.cluster.Start())
	must(r.t, admin.AwaitSettled(r.cluster))
	must(r.t, admin.AwaitTolerance(1, r.cluster.Nodes...))
}

func (r routine) restartWorkers(meanwhile func()) {
	r.stopWorkers()
	meanwhile()
	r.startWorkers()
	time.Sleep(2 * time.Second) // the broker finds the old connections closed before a block ends
}
