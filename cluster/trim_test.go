package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// purgedStream notes up to which sequence it was trimmed.
type purgedStream struct {
	jetstream.Stream
	request jetstream.StreamPurgeRequest
}

func (s *purgedStream) Purge(_ context.Context, options ...jetstream.StreamPurgeOpt) error {
	return options[0](&s.request)
}

// The members n1, n2 and n3 need the replicated log from 900, 800 and 100 on.
func TestHowFarTheOrderIsTrimmed(t *testing.T) {
	t.Parallel()
	const backlog = 1000
	current := jetstream.PeerInfo{Current: true}
	for _, c := range []struct {
		name            string
		replica         jetstream.PeerInfo
		first, bytes    uint64
		limit, alarmMin int64
		bodies          int64
		bodiesUntil     uint64 // of n2
		forgoes         bool
		silent, stalled []string
		want            uint64
	}{
		{name: "all is well", replica: current, want: 100},
		{name: "a server copies the order"},
		{name: "a server copies an order beyond the backlog", bytes: backlog, want: 100},
		{name: "a server is offline", replica: jetstream.PeerInfo{Offline: true}, want: 100},
		{name: "few entries", replica: current, first: 90},
		{name: "few entries fill the order", first: 90, bytes: 95, limit: 100, want: 100},
		{name: "a member is silent", replica: current, silent: []string{"n3"}, want: 100},
		{name: "a member is silent beyond the backlog", bytes: backlog, silent: []string{"n3"}, want: 800},
		{name: "a member is silent and bodies exceed the backlog", bodies: backlog, silent: []string{"n3"}, want: 800},
		{name: "few entries name bodies", replica: current, first: 90, bodies: 1, want: 100},
		{name: "few entries keep a follower's bodies", replica: current, first: 90, bodiesUntil: 90, want: 100},
		{name: "a follower is about to free its bodies", replica: current, first: 90, bodiesUntil: 89},
		{name: "a follower's bodies and a silent member", replica: current, first: 90, bodiesUntil: 700, silent: []string{"n3"}, want: 100},
		{name: "the limit is below the backlog", bytes: 95, limit: 100, silent: []string{"n3"}, want: 800},
		{name: "a member is heard and applies nothing", bytes: backlog, stalled: []string{"n3"}, want: 800},
		{name: "a member is silent during a disk alarm", bytes: 95, alarmMin: 100, silent: []string{"n3"}, want: 800},
		{name: "a member without room will take a copy", replica: current, silent: []string{"n3"}, forgoes: true, want: 800},
		{name: "the majority is silent", bytes: backlog, silent: []string{"n2", "n3"}},
	} {
		s := &purgedStream{}
		n := &Node{o: &Options{BacklogBytes: backlog, GoneAfter: time.Minute}, s: &stream{s: s}, ctx: t.Context()}
		n.bodies = &bodyLink{bodies: &bodies{store: &bodyStore{bytes: c.bodies}}}
		n.view.init("n1")
		n.alarmMin.Store(c.alarmMin)
		n.view.since = time.Now().Add(-time.Hour)
		for name, need := range map[string]uint64{"n1": 900, "n2": 800, "n3": 100} {
			n.view.members = append(n.view.members, Member{Name: name, Live: true})
			*n.view.contact(name) = contact{beat: beat{Need: need, forgoes: c.forgoes && name == "n3"}, heard: time.Now(), advanced: time.Now()}
		}
		n.view.contact("n2").beat = beat{Need: 800, BodiesUntil: c.bodiesUntil}
		for _, name := range c.silent {
			n.view.contact(name).heard = time.Time{}
		}
		for _, name := range c.stalled {
			n.view.contact(name).advanced = time.Time{}
		}
		n.trim(&jetstream.StreamInfo{
			Config:  jetstream.StreamConfig{MaxBytes: c.limit},
			State:   jetstream.StreamState{FirstSeq: max(c.first, 1), LastSeq: 1000, Bytes: c.bytes},
			Cluster: &jetstream.ClusterInfo{Replicas: []*jetstream.PeerInfo{&c.replica}},
		})
		if s.request.Sequence != c.want {
			t.Errorf("%s: trimmed up to %d, want %d", c.name, s.request.Sequence, c.want)
		}
	}
}

// The leader has applied the entry 100.
func TestWhenAnIdleLeaderWritesPastBodies(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		other beat
		want  bool
	}{
		"no bodies, or an older release":  {beat{Need: 100}, false},
		"the last entry keeps bodies":     {beat{Need: 100, BodiesUntil: 100}, true},
		"an entry was written past them":  {beat{Need: 100, BodiesUntil: 99}, false},
		"a member needs an earlier entry": {beat{Need: 99, BodiesUntil: 100}, false},
		"the leader lags":                 {beat{Need: 101, BodiesUntil: 101}, false},
	} {
		n := &Node{o: &Options{}}
		n.view.init("n1")
		n.view.members = []Member{{Name: "n1"}, {Name: "n2"}}
		n.view.contact("n1").beat, n.view.contact("n2").beat = beat{Need: 100}, c.other
		if got := n.lastEntryPinsBodies(100); got != c.want {
			t.Errorf("%s: writes is %v", name, got)
		}
	}
}

// A node decides anew on the bodies that it finds after a kill, at the last entry that it has
// applied. The leader may have freed its own long before.
func TestAnIdleClusterFreesTheBodiesOfAFollower(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.startWithBodies()
	var follower *Node
	c.await("a leader", func() bool {
		i := slices.IndexFunc(c.nodes, func(m *member) bool { return m.n.Leads() })
		follower = c.nodes[(i+1)%3].n
		return i >= 0
	})
	c.equal()
	before := follower.replicated.last.Load()
	ofEarlierProcess := append(roster.BeginChunk(nil, roster.KindPart, "n1", 0, 1), make([]byte, smallBytes)...)
	follower.bodies.store.keep(roster.FinishBody(ofEarlierProcess, 1), nil)
	if follower.bodyBytes() == 0 {
		t.Fatal("the body was not kept")
	}
	c.await("the files of bodies are removed", func() bool {
		files, _ := os.ReadDir(bodiesDir(follower.o.Dir))
		return follower.bodyBytes() == 0 && len(files) == 0
	})
	// The file was a spare for several rounds of trimming. A second node may have taken the lead.
	if written := follower.replicated.last.Load() - before; written > 3 {
		t.Errorf("the idle cluster has written %d entries", written)
	}
}

// openOutside opens a node on an outside server. stop ends it without leaving.
func openOutside(t *testing.T, o Options) (n *Node, stop func()) {
	t.Helper()
	o.Name, o.Replicas, o.Logger = "test", 1, seed.Logger(t.Logf)
	p, err := Start(o)
	if err != nil {
		t.Fatal(err)
	}
	if n, err = p.Open(t.Context(), logstore.Options{Dir: o.Dir, SegmentBytes: smallSegments}); err != nil {
		t.Fatal(errors.Join(err, p.Close()))
	}
	stop = sync.OnceFunc(func() {
		if err := errors.Join(n.Close(), p.Close()); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return n, stop
}

func joinOutside(t *testing.T, o Options) (n *Node, stop func()) {
	t.Helper()
	n, stop = openOutside(t, o)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := n.Join(ctx, Member{}); err != nil {
		t.Fatal(err)
	}
	return n, stop
}

// strayChunk returns a chunk of a writer that is no member. It takes room and has no effect.
func strayChunk(size int) []byte {
	chunk := append(roster.BeginChunk(nil, roster.KindPart, "x", 1, 1), make([]byte, size)...)
	roster.FinishChunk(chunk, 2)
	return chunk
}

// writeBytes commits one transaction of about this size, however long writes are refused.
func writeBytes(t *testing.T, n *Node, size int) {
	t.Helper()
	const value = 32 << 10
	var txn logstore.Txn
	for i := range size / value {
		txn.Do = append(txn.Do, logstore.Put(fmt.Sprint("k", i), make([]byte, value)))
	}
	(&trio{t: t}).await("a write", func() bool {
		_, err := n.store.Commit(t.Context(), txn)
		return err == nil
	})
}

// The leader has died, and the replicated log has no room for another node's taking the lead.
func TestAFullOrderWithoutALeaderIsTrimmed(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	o := Options{Node: "n1", Dir: t.TempDir(), External: []string{outsideServer(t)}, StreamBytes: 1 << 20, BacklogBytes: 1 << 30, GoneAfter: 3 * time.Second}
	leader, kill := joinOutside(t, o)
	(&trio{t: t}).await("the first node leads", leader.Leads)
	o.Node, o.Dir = "n2", t.TempDir()
	n, _ := joinOutside(t, o)
	kill()
	for range 24 {
		writeBytes(t, n, 64<<10)
	}
	if limit := n.Status(t.Context()).Order.Limit; limit > o.StreamBytes {
		t.Errorf("the limit was raised to %d, where trimming was enough", limit)
	}
}

func TestANodeJoinsAFullOrderAndRaisesItsLimit(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	o := Options{Node: "n1", Dir: t.TempDir(), External: []string{outsideServer(t)}, StreamBytes: 256 << 10, BacklogBytes: 1 << 30}
	n, stop := joinOutside(t, o)
	writeBytes(t, n, 192<<10)
	writeBytes(t, n, 32<<10)
	stop()

	n, stop = openOutside(t, o)
	for size := 64 << 10; size > 0; {
		if _, err := n.s.js.Publish(t.Context(), n.o.subject("order"), strayChunk(size)); err != nil {
			size /= 2
		}
	}
	stop()
	_, stop = joinOutside(t, o)
	stop()

	o.StreamBytes = 256 << 20
	n, _ = joinOutside(t, o)
	(&trio{t: t}).await("the new limit", func() bool { return n.Status(t.Context()).Order.Limit == o.StreamBytes })
}

// The pieces of a proposal cannot be trimmed before the last one is in the replicated log.
func TestAProposalLargerThanTheOrderGetsThrough(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	n, _ := joinOutside(t, Options{Node: "n1", Dir: t.TempDir(), External: []string{outsideServer(t)}, StreamBytes: 1100 << 10})
	writeBytes(t, n, 2<<20)
	if _, ok := n.store.Get("k63"); !ok {
		t.Error("the end of the proposal was not applied")
	}
}
