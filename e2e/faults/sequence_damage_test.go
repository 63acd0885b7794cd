package faults

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// raiseSequences adds 2^37 to the sequence of the last record in each block of a node's NATS
// server.
func raiseSequences(t *testing.T, b *harness.Broker) {
	t.Helper()
	names, _ := filepath.Glob(filepath.Join(b.Dir, "order/jetstream/*/*/*/msgs/*.blk"))
	raised := 0
	for _, name := range names {
		content, _ := os.ReadFile(name) // a running server may have removed it
		last := 0
		for at := 0; at+12 <= len(content); at += max(12, int(binary.LittleEndian.Uint32(content[at:]))) {
			if isTombstone := content[at+11] != 0; !isTombstone {
				last = at
			}
		}
		if last > 0 {
			must(t, flipByte(name, int64(last+8)))
			raised++
		}
	}
	if raised == 0 {
		t.Fatalf("none of %q has two records", names)
	}
}

// A kill would hide the fault, because NATS verifies its checksums after one.
func TestANodeStartsWithDamagedSequencesInItsReplica(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{})
	orders, b := storeOrders(t, c.Nodes[0]), c.Nodes[2]
	must(t, c.AwaitEqual(patience))
	must(t, b.Restart())
	const warning = "has a wrong checksum"
	if strings.Contains(b.Log(), warning) {
		t.Error("a sound replica is said to be damaged")
	}
	must(t, c.AwaitEqual(patience))
	must(t, b.Stop())
	raiseSequences(t, b)
	must(t, b.Start())
	if !strings.Contains(b.Log(), warning) {
		t.Error("the log does not name the damage")
	}
	client.ExpectConsumed(t, client.DialAMQP(t, b), "orders", orders)
	must(t, c.AwaitEqual(patience))
}

// The hanging server allocates gigabytes until its process ends.
func TestANodeWhoseServerHangsOnDamageExitsAndReturns(t *testing.T) {
	seed.Soak(t)
	c := harness.StartCluster(t, harness.ClusterOptions{})
	orders, b := storeOrders(t, c.Nodes[0]), c.Nodes[2]
	must(t, c.AwaitEqual(patience))
	raiseSequences(t, b)
	hasExited := func() error {
		if !b.Ended() {
			return errors.New("it runs")
		}
		return nil
	}
	// The server reads a block when its cache has expired and a starting node makes it append.
	for round := 0; harness.Await(20*time.Second, "the exit", hasExited) != nil; round++ {
		if round == 5 {
			t.Fatal("the node has not exited")
		}
		if !strings.Contains(b.Log(), "NATS server") && b.Ready() == nil {
			must(t, c.Nodes[1].Restart())
		}
	}
	if !strings.Contains(b.Log(), "restart this process") {
		t.Error("the log does not say why the node has exited")
	}
	must(t, b.Start())
	client.ExpectConsumed(t, client.DialAMQP(t, b), "orders", orders)
	must(t, c.AwaitEqual(patience))
}
