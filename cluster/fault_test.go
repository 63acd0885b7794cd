package cluster

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestAServerThatStoresNothingEndsItsPeer(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	for reason, cause := range map[string]func(*server.Server){
		"switched JetStream off": func(s *server.Server) { s.ShutdownJetStream() }, // the fault tells
		"input/output error":     func(s *server.Server) { s.Errorf("RAFT [a - b] Critical write error: input/output error") },
	} {
		c := newTrio(t)
		o := c.nodes[0].options()
		var logged atomic.Bool
		o.Logger, o.Errorf = nil, func(string, ...any) { logged.Store(true) }
		p, err := Start(o)
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		cause(p.b.srv)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = p.Open(ctx, logstore.Options{Dir: o.Dir, SegmentBytes: smallSegments})
		if !errors.As(err, new(*FaultError)) || !strings.Contains(err.Error(), reason) {
			t.Fatalf("opening ended with %v, want a fault that says %q", err, reason)
		}
		if strings.Contains(reason, "error") && !logged.Load() {
			t.Error("a critical error is not logged as an error")
		}
		c.await("the server is shut down", func() bool { return !p.b.srv.Running() })
	}
}

// The disk has room for the replicated log, and none for another segment of the log.
func TestAMemberWhoseLogHasNoRoomGivesUp(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	p, err := Start(Options{Name: "test", Node: "n1", Dir: t.TempDir(), External: []string{outsideServer(t)}, Replicas: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	disk := vfs.NewMem()
	n, err := p.Open(t.Context(), logstore.Options{Dir: "log", FS: disk, SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	if _, err := n.Join(t.Context(), Member{}); err != nil {
		t.Fatal(err)
	}
	disk.SetCapacity(1)
	for range 128 {
		go n.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Put("k", make([]byte, 32<<10))}}) // most wait for room
	}
	select {
	case <-n.Over():
		if !errors.As(n.Err(), new(*FaultError)) {
			t.Errorf("the node ended with %v", n.Err())
		}
	case <-time.After(time.Minute):
		t.Error("the node is a member still")
	}
}
