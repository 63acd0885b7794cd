package cluster

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// limited returns a context that ends when a test has waited too long.
func limited(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		t.Errorf("the error is %v, want %q", err, text)
	}
}

func put(t *testing.T, s *logstore.Store, key string, value []byte) {
	t.Helper()
	_, err := s.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Put(key, value)}, Patient: true})
	must(t, err)
}

func has(s *logstore.Store, key string) bool {
	_, is := s.Get(key)
	return is
}

// serveAlone opens a log as a single node does.
func serveAlone(t *testing.T, dir string, use func(*logstore.Store)) {
	t.Helper()
	s, err := logstore.Open(logstore.Options{Dir: dir, SegmentBytes: smallSegments})
	must(t, err)
	_, err = Detach(t.Context(), s, dir)
	must(t, err)
	use(s)
	must(t, s.Close())
}

// tryJoin makes a directory a member of a cluster on an outside server, until stop or the test's
// end.
func tryJoin(t *testing.T, url, name, dir string) (n *Node, stop func(), err error) {
	return tryJoinWith(t, url, name, logstore.Options{Dir: dir, SegmentBytes: smallSegments})
}

func tryJoinWith(t *testing.T, url, name string, so logstore.Options) (n *Node, stop func(), err error) {
	ctx := limited(t)
	p, err := Start(Options{Name: "test", Node: name, Dir: so.Dir, External: []string{url}, Replicas: 1, GoneAfter: time.Hour})
	must(t, err)
	if n, err = p.Open(ctx, so); err != nil {
		return nil, nil, errors.Join(err, p.Close())
	}
	stop = sync.OnceFunc(func() { must(t, errors.Join(n.Close(), p.Close())) })
	t.Cleanup(stop)
	_, err = n.Join(ctx, Member{})
	return n, stop, err
}

func mustJoin(t *testing.T, url, name, dir string) (*Node, func()) {
	t.Helper()
	n, stop, err := tryJoin(t, url, name, dir)
	must(t, err)
	return n, stop
}

// onlyAside returns the one log that the node has set aside, of which it must warn.
func onlyAside(t *testing.T, n *Node) string {
	t.Helper()
	folders, _ := filepath.Glob(filepath.Join(n.o.Dir, asideLog+"*"))
	if w := n.Warnings(); len(folders) != 1 || len(w) != 1 || !strings.Contains(w[0], folders[0]) {
		t.Fatalf("set aside: %q, warnings: %q", folders, w)
	}
	return folders[0]
}

func TestALogThatWasServedAloneIsSetAside(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	url, dir := outsideServer(t), t.TempDir()
	other, _ := mustJoin(t, url, "n1", t.TempDir())
	_, stop := mustJoin(t, url, "n2", dir)
	stop()
	serveAlone(t, dir, func(s *logstore.Store) { put(t, s, "alone", nil) })
	put(t, other.store, "together", nil)
	n, _ := mustJoin(t, url, "n2", dir)
	if has(n.store, "alone") || has(n.store, detachedKey) || !has(n.store, "together") {
		t.Error("the node does not have the cluster's state")
	}
	serveAlone(t, onlyAside(t, n), func(s *logstore.Store) {
		if !has(s, "alone") {
			t.Error("what was confirmed alone is lost")
		}
	})
}

// damageSegments flips a bit in the header of each segment, so that the log does not open.
func damageSegments(t *testing.T, dir string) {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(dir, "*.seg"))
	for _, name := range files {
		content, err := os.ReadFile(name)
		must(t, err)
		content[0] ^= 1
		must(t, os.WriteFile(name, content, 0o600))
	}
}

// leftCluster returns the directory of the stopped member n2 of a cluster that has the key "kept".
func leftCluster(t *testing.T) (url, dir string) {
	url, dir = outsideServer(t), t.TempDir()
	mustJoin(t, url, "n1", t.TempDir())
	n, stop := mustJoin(t, url, "n2", dir)
	put(t, n.store, "kept", make([]byte, 64<<10))
	stop()
	return url, dir
}

func TestADamagedLogOfAMemberIsSetAside(t *testing.T) {
	t.Parallel()
	url, dir := leftCluster(t)
	damageSegments(t, dir)
	n, _ := mustJoin(t, url, "n2", dir)
	if onlyAside(t, n); !has(n.store, "kept") {
		t.Error("the node does not have the cluster's state")
	}
}

// The replicated log is put back to its beginning, and has grown less far or further than the log
// since. In the last case it is also trimmed beyond the log's end.
func TestALogWithEntriesThatTheOrderLostIsSetAside(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	for _, grown := range []int{0, 20, 30} {
		t.Run(strconv.Itoa(grown), func(t *testing.T) {
			t.Parallel()
			url, dir := outsideServer(t), t.TempDir()
			n, stop := mustJoin(t, url, "n2", dir)
			for range 10 {
				put(t, n.store, "lost", nil)
			}
			stop()
			config := n.s.s.CachedInfo().Config
			url = outsideServer(t)
			p, err := Start(Options{Name: "test", Node: "operator", Dir: t.TempDir(), External: []string{url}})
			must(t, err)
			_, err = p.js.CreateStream(t.Context(), config)
			must(t, errors.Join(err, p.Close()))
			other, _ := mustJoin(t, url, "n1", t.TempDir())
			for range grown {
				put(t, other.store, "new", nil)
			}
			if grown == 30 {
				must(t, other.s.s.Purge(t.Context(), jetstream.WithPurgeSequence(25)))
			}
			n, _ = mustJoin(t, url, "n2", dir)
			if onlyAside(t, n); has(n.store, "lost") {
				t.Error("the node does not have the cluster's state")
			}
		})
	}
}

func TestALogThatEndsJustBeforeTheStreamIsReplaced(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	url, dir := outsideServer(t), t.TempDir()
	other, _ := mustJoin(t, url, "n1", t.TempDir())
	_, stop := mustJoin(t, url, "n2", dir)
	stop()
	put(t, other.store, "later", nil)
	at, err := readPosition(logstore.Options{Dir: dir})
	must(t, err)
	end, _ := other.s.split(at.last)
	must(t, other.s.s.Purge(t.Context(), jetstream.WithPurgeSequence(end+1)))
	if n, _ := mustJoin(t, url, "n2", dir); !has(n.store, "later") || len(n.Warnings()) > 0 {
		t.Errorf("the node lacks a key, or warns: %q", n.Warnings())
	}
}

func TestALogAsLongAsTheFoundersIsNotTakenForIt(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	url, founder, stranger := outsideServer(t), t.TempDir(), t.TempDir()
	serveAlone(t, founder, func(s *logstore.Store) { put(t, s, "a", nil) })
	serveAlone(t, stranger, func(s *logstore.Store) { put(t, s, "b", nil) })
	_, stop := mustJoin(t, url, "n1", founder)
	_, _, err := tryJoin(t, url, "n2", stranger)
	wantError(t, err, "has existing data")
	stop()
	_, _, err = tryJoin(t, outsideServer(t), "n1", founder)
	wantError(t, err, "polylog cluster recover")
}

func TestAnOfferThatNobodyTookDoesNotHoldTheOrder(t *testing.T) {
	t.Parallel()
	serveAlone(t, t.TempDir(), func(s *logstore.Store) {
		put(t, s, "a", nil)
		snapshot, err := s.Snapshot(t.Context())
		must(t, err)
		c := copies{open: map[string]*servedCopy{"": {snapshot, time.Now().Add(-2 * copyIdle)}}}
		if held := c.held(); held != 0 {
			t.Errorf("the order is held from %d", held)
		}
	})
}

func TestAMemberWithoutAMajorityOffersItsLog(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	n, _ := mustJoin(t, outsideServer(t), "n1", t.TempDir())
	n.stop() // or its clock would find it available again
	n.tasks.Wait()
	n.replicated.unavailable.Store(errNotJoined)
	giver := &Node{o: n.o, p: n.p, s: n.s, store: n.store, ctx: t.Context()}
	stopServing, err := giver.serveCopies()
	must(t, err)
	defer stopServing()
	_, err = n.p.b.nc.Request(n.o.subject("copy"), []byte("n2"), time.Minute)
	must(t, err)
}
