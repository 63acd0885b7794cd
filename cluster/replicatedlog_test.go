package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// outsideServer starts a NATS server that is no node's, and returns its URL.
func outsideServer(t *testing.T) string { return outsideServerWith(t, natsd.PayloadMax) }

func outsideServerWith(t *testing.T, maxPayload int32) string {
	s, err := server.NewServer(&server.Options{
		MaxPayload: maxPayload, Host: "127.0.0.1", Port: server.RANDOM_PORT, NoSigs: true, NoLog: true, JetStream: true, StoreDir: t.TempDir(),
	})
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	t.Cleanup(func() {
		s.Shutdown()
		s.WaitForShutdown()
	})
	if !s.ReadyForConnections(time.Minute) {
		t.Fatal("the NATS server takes no connections")
	}
	return s.ClientURL()
}

// lockWatcher is a file system that calls a function before a log is opened.
type lockWatcher struct {
	vfs.FS
	opening func()
}

func (w lockWatcher) Lock(name string) (io.Closer, error) {
	w.opening()
	return w.FS.Lock(name)
}

// TestWhatIsTrimmedWhileANodeStartsComesWithACopy trims the replicated log after a node has found
// that its log can follow it, and before it does: it must begin with a copy of another node's log
// then, as if it had seen that at once.
func TestWhatIsTrimmedWhileANodeStartsComesWithACopy(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	url := outsideServer(t)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	start := func(name string, so logstore.Options) (n *Node, stop func()) {
		p, err := Start(Options{Name: "test", Node: name, Dir: so.Dir, External: []string{url}, Replicas: 1, Logger: seed.Logger(func(f string, a ...any) { t.Logf(name+": "+f, a...) })})
		if err != nil {
			t.Fatal(err)
		}
		if n, err = p.Open(ctx, so); err != nil {
			p.Close() // the test has failed
			t.Fatal(err)
		}
		if _, err := n.Join(ctx, Member{}); err != nil {
			t.Error(err)
		}
		return n, func() {
			if err := errors.Join(n.Close(), p.Close()); err != nil {
				t.Error(err)
			}
		}
	}
	there, stop := start("n1", logstore.Options{Dir: t.TempDir(), SegmentBytes: smallSegments})
	defer stop()
	dir := t.TempDir()
	_, stop = start("n2", logstore.Options{Dir: dir, SegmentBytes: smallSegments})
	stop()
	for i := range 10 {
		if _, err := there.store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.Put(fmt.Sprint("k", i), nil)}}); err != nil {
			t.Fatal(err)
		}
	}
	openings := 0
	back, stop := start("n2", logstore.Options{Dir: dir, SegmentBytes: smallSegments, FS: lockWatcher{vfs.OS, func() {
		if openings++; openings != 2 { // the first one only looks how far the log goes, the second one is to follow
			return
		}
		if err := there.s.s.Purge(ctx, jetstream.WithPurgeSequence(there.replicated.last.Load())); err != nil {
			t.Error(err)
		}
	}}})
	defer stop()
	if openings < 3 {
		t.Errorf("the log was opened %d times: the node did not begin anew", openings)
	}
	for i := range 10 {
		if _, ok := back.store.Get(fmt.Sprint("k", i)); !ok {
			t.Errorf("what was trimmed is missing: k%d", i)
		}
	}
}

func TestAnOutsideNATSThatCannotCarryTheOrderIsRefusedAtTheStart(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	for advice, o := range map[string]Options{
		"set max_payload: 2MB":      {External: []string{outsideServerWith(t, 1<<20)}, Replicas: 1},
		"set cluster.replicas to 1": {External: []string{outsideServer(t)}},
	} {
		o.Name, o.Node, o.Dir = "test", "n1", t.TempDir()
		p, err := Start(o)
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := p.Open(ctx, logstore.Options{Dir: o.Dir, SegmentBytes: smallSegments}); err == nil || ctx.Err() != nil || !strings.Contains(err.Error(), advice) {
			t.Errorf("the start ended with %v, want the advice %q", err, advice)
		}
	}
}

// A node meets damage between catching up and joining, so it never reads its own join.
func TestJoiningEndsWhenTheNodeCannotFollow(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	n, _ := openOutside(t, Options{Node: "n1", Dir: t.TempDir(), External: []string{outsideServer(t)}})
	if _, err := n.s.js.Publish(t.Context(), n.o.subject("order"), []byte("no chunk")); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := n.Join(ctx, Member{}); !errors.As(err, new(*BehindError)) {
		t.Errorf("joining ended with %v", err)
	}
}
