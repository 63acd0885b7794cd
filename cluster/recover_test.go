package cluster

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// A power failure leaves a log that is behind the node's copy of the replicated log. That copy is
// in the stream's store, in its Raft log, or in both.
func TestRecoveryTakesInWhatOnlyTheOrderHas(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.startWithBodies()
	m := c.nodes[0]
	survivor := survivorsOf(t, m)
	large := bytes.Repeat([]byte("compressed, and sent in pieces "), 20_000)
	c.await("a body is kept", func() bool {
		before := m.n.Stats()
		put(t, m.n.store, "large", large)
		after := m.n.Stats()
		return after.BodiesSent-after.BodiesInlined > before.BodiesSent-before.BodiesInlined
	})
	m.n.replicated.out.mu.Lock()
	m.n.replicated.out.bodies.paused = time.Now().Add(time.Hour)
	m.n.replicated.out.mu.Unlock()
	put(t, m.n.store, "in the stream", large)
	put(t, m.n.store, "small", nil)
	if _, err := Examine(m.dir); !errors.Is(err, vfs.ErrLocked) {
		t.Errorf("examining a running node: %v", err)
	}
	end, _ := m.n.store.Following()

	bare := survivor("none", "none")
	c.await("a missing body stops a survivor", func() bool {
		s := survivor("*/streams/*", "none")
		return s.LacksBody && s.Position < end>>roster.PlaceBits && s.Position+s.Stranded >= end>>roster.PlaceBits
	})
	for _, blocks := range []string{"SYS/_js_/S-*", "*/streams/*"} {
		var s *Survivor
		c.await("the order is in "+blocks, func() bool {
			s = survivor(blocks, bodiesFolder+"/*")
			return s.Position >= end>>roster.PlaceBits
		})
		if best, err := Furthest([]*Survivor{bare, s}); best != s || s.Node != "n1" || s.Beyond < 2 || s.Stranded != 0 {
			t.Errorf("%s: %+v, %v", blocks, s, err)
		}
		note := filepath.Join(OrderDir(s.Dir), damagedFile)
		must(t, os.WriteFile(note, nil, 0o600))
		_, err := s.Recover(t.Context())
		must(t, errors.Join(err, s.Close()))
		if _, err := os.Stat(note); err == nil {
			t.Errorf("%s: the next start would report the damage of the old replica", blocks)
		}
		n, _ := mustJoin(t, outsideServer(t), "n2", s.Dir)
		if got, _ := n.store.Get("large"); !bytes.Equal(got, large) || !has(n.store, "small") {
			t.Errorf("%s: confirmed writes are missing", blocks)
		}
		if len(n.Members()) != 1 || n.Epoch() < 2 || !n.Dead("n1", 1) || !n.Dead("served-it-alone", 1) {
			t.Errorf("%s: the old epochs go on: %+v", blocks, n.Members())
		}
	}
}

// survivorsOf returns a function that makes a survivor. That has the member's log as it is now, and
// the files that match two patterns then. They are copied while the server runs, because it empties
// its Raft log when it stops.
func survivorsOf(t *testing.T, m *member) func(blocks, bodies string) *Survivor {
	var early bytes.Buffer
	snapshot, err := m.n.store.Snapshot(t.Context())
	must(t, err)
	m.p.copies.mu.Lock()
	m.p.copies.open["keeps the order from being trimmed"] = &servedCopy{snapshot, time.Now().Add(time.Hour)}
	m.p.copies.mu.Unlock()
	must(t, snapshot.WriteArchive(&early))
	return func(blocks, bodies string) *Survivor {
		dir := t.TempDir()
		must(t, logstore.RestoreArchive(nil, dir, bytes.NewReader(early.Bytes())))
		for _, pattern := range []string{homeFile, "jetstream/*/streams/*/meta.inf", "jetstream/" + blocks + "/msgs/*.blk", bodies} {
			copyMatching(t, OrderDir(m.dir), OrderDir(dir), pattern)
		}
		s, err := Examine(dir)
		must(t, err)
		t.Cleanup(func() { s.Close() })
		return s
	}
}

// A replica that fetches a snapshot's messages has only the entries after them.
func TestRecoveryCombinesOldAndNewEntries(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	m := c.nodes[0]
	survivor := survivorsOf(t, m)
	withKey := func(key, blocks string) (s *Survivor) {
		m.put(key, nil)
		end, _ := m.n.store.Following()
		c.await("the entry is in "+blocks, func() bool {
			s = survivor(blocks, "none")
			return s.Position+s.Stranded >= end>>roster.PlaceBits
		})
		return s
	}
	withKey("old", natsd.StreamFolders)
	c.await("a snapshot is taken", func() bool {
		return m.p.b.srv.JetStreamSnapshotStream(server.DEFAULT_GLOBAL_ACCOUNT, m.p.o.streamName()) == nil
	})
	stopped, fetching := withKey("middle", natsd.StreamFolders), withKey("new", natsd.StreamRaftFolders)
	if best, err := Combine([]*Survivor{fetching, survivor("none", "none")}); err != nil || best.Stranded == 0 {
		t.Fatalf("without the old entries, the result is %+v, %v", best, err)
	}
	best, err := Combine([]*Survivor{fetching, stopped})
	must(t, err)
	_, err = best.Recover(t.Context())
	must(t, errors.Join(err, best.Close()))
	serveAlone(t, best.Dir, func(s *logstore.Store) {
		if !has(s, "old") || !has(s, "new") || best.Stranded > 0 {
			t.Errorf("confirmed writes are missing in %+v", best)
		}
	})
}

// The former leader has the higher position, but only by entries that were never committed.
func TestRecoveryPrefersTheRaftLogOfTheLatestTerm(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	c := newTrio(t)
	c.start()
	c.equal()
	at := slices.IndexFunc(c.nodes, func(m *member) bool { return m.p.b.streamNode().Leader() })
	former, others := c.nodes[at], &trio{t: t, nodes: slices.Delete(slices.Clone(c.nodes), at, at+1)}
	survivor := survivorsOf(t, former)
	for _, m := range others.nodes {
		m.stop()
	}
	for range 50 {
		must(t, former.p.b.nc.Publish(former.p.o.subject("order"), strayChunk(1)))
	}
	time.Sleep(time.Second)
	outdated := survivor(natsd.StreamRaftFolders, "none")
	former.stop()
	others.start()
	others.nodes[0].put("confirmed", nil)
	dir := former.dir
	former.dir = others.nodes[0].dir // the same log, with the other node's Raft log
	latest := survivor(natsd.StreamRaftFolders, "none")
	former.dir = dir
	if outdated.Position <= latest.Position+latest.Stranded {
		t.Fatalf("the former leader is not ahead: %+v, %+v", outdated, latest)
	}
	best, err := Combine([]*Survivor{outdated, latest})
	must(t, err)
	_, err = best.Recover(t.Context())
	must(t, errors.Join(err, best.Close()))
	serveAlone(t, best.Dir, func(s *logstore.Store) {
		if !has(s, "confirmed") {
			t.Error("the confirmed write is missing")
		}
	})
}

func copyMatching(t *testing.T, from, to, pattern string) {
	names, _ := filepath.Glob(filepath.Join(from, pattern))
	for _, name := range names {
		content, err := os.ReadFile(name)
		target := filepath.Join(to, name[len(from):])
		must(t, errors.Join(err, os.MkdirAll(filepath.Dir(target), 0o700), os.WriteFile(target, content, 0o600)))
	}
}

func TestTheFurthestSurvivorIsOfOneOrder(t *testing.T) {
	detached, whole := &Survivor{Position: 5, Detached: true}, &Survivor{Position: 5}
	if best, _ := Furthest([]*Survivor{detached, whole, {Position: 4}}); best != whole {
		t.Errorf("the furthest is %+v", best)
	}
	_, err := Furthest([]*Survivor{whole, {Order: "other"}})
	wantError(t, err, "different replicated logs")
}

func TestExamineSaysWhyThereIsNothingToRecover(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	want := func(text string) {
		t.Helper()
		_, err := Examine(dir)
		if wantError(t, err, text); !errors.Is(err, ErrNoOrder) {
			t.Errorf("%v is no ErrNoOrder", err)
		}
	}
	serveAlone(t, dir, func(*logstore.Store) {})
	want("is empty; leave it out")
	serveAlone(t, dir, func(s *logstore.Store) { put(t, s, "key", []byte("value")) })
	want("a new cluster can start from it")
	must(t, errors.Join(os.MkdirAll(OrderDir(dir), 0o750), home{Replaces: "old"}.write(dir)))
	want("recovered or restored already")
}
