package cluster

import (
	"encoding/json"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// mixedCluster is three simulated nodes that join as the older program or as this one.
type mixedCluster struct {
	t      *testing.T
	stream *simStream
	nodes  map[string]*simNode
}

func (c *mixedCluster) start(name string, m Member) {
	if c.nodes[name] == nil {
		c.nodes[name] = &simNode{t: c.t, s: c.stream, name: name, disk: vfs.NewMem(), seeds: make([]string, 3)}
	} else {
		c.nodes[name].stop()
	}
	c.nodes[name].member = m
	c.nodes[name].start()
	synctest.Wait()
}

// tell puts a change of the membership into the replicated log.
func (c *mixedCluster) tell(k roster.Kind, name string) {
	if err := c.nodes["n1"].replicated.out.control(k, name, c.nodes[name].epoch); err != nil {
		c.t.Fatal(err)
	}
	synctest.Wait()
}

// expectChunks appends one batch to two shards, and checks the version of all chunks that carry it.
func (c *mixedCluster) expectChunks(when string, size int, version byte) {
	c.t.Helper()
	b := record.NewBuilder()
	b.Append(1, nil, make([]byte, size), nil)
	batch, err := b.Build()
	if err != nil {
		c.t.Fatal(err)
	}
	before := len(c.stream.messages)
	c.commit(logstore.AppendBatch(1, batch), logstore.ShareBatch(2, batch))
	chunks := c.stream.messages[before:]
	if len(chunks) == 0 || slices.ContainsFunc(chunks, func(b []byte) bool { return b[0] != version }) {
		c.t.Errorf("%s: not all %d chunks have version %d", when, len(chunks), version)
	}
	if got := c.nodes["n1"].store.AllUpgraded(); got != (version == 2) {
		c.t.Errorf("%s: AllUpgraded is %v", when, got)
	}
}

func (c *mixedCluster) commit(ops ...logstore.Op) {
	if _, err := c.nodes["n1"].store.Commit(c.t.Context(), logstore.Txn{Do: ops}); err != nil {
		c.t.Fatal(err)
	}
	synctest.Wait()
}

func TestBatchesAreSharedOnlyWhenAllMembersReadThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &mixedCluster{t, &simStream{grown: make(chan struct{})}, map[string]*simNode{}}
		older, current := Member{}, Member{}.withFormat()
		c.start("n1", current)
		c.start("n2", current)
		c.commit(logstore.CreateShard("a"), logstore.CreateShard("b"))
		c.expectChunks("a seed has not joined", 10, 1)
		c.start("n3", older)
		c.expectChunks("a member is older", 10, 1)
		c.tell(roster.KindGone, "n3")
		c.start("n1", current)
		c.expectChunks("the older member is offline", chunkMax, 1)
		c.start("n3", current)
		c.expectChunks("all are upgraded", 10, 2)
		c.expectChunks("the proposal travels in pieces", chunkMax, 2)
		c.start("n3", older)
		c.expectChunks("a member went back", 10, 1)
		c.tell(roster.KindGone, "n3")
		c.tell(roster.KindForget, "n3")
		c.expectChunks("the older member was removed", 10, 2)

		_, want := c.nodes["n1"].store.Hash()
		for name, n := range c.nodes {
			if _, got := n.store.Hash(); got != want {
				t.Errorf("%s has state %x, n1 has %x", name, got, want)
			}
			n.stop()
		}
	})
}

func TestFeaturesWaitForTheRevisionThatAddedThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &mixedCluster{t, &simStream{grown: make(chan struct{})}, map[string]*simNode{}}
		c.start("n1", Member{}.withFormat())
		c.start("n2", Member{}.withFormat())
		for lowest, announced := range []string{"", "1", "2"} {
			c.start("n3", Member{Serves: map[string]string{revisionEntry: announced}})
			for revision := 1; revision <= logstore.LatestRevision; revision++ {
				if got := c.nodes["n1"].store.AllHaveRevision(revision); got != (revision <= lowest) {
					t.Errorf("with a member of revision %d, AllHaveRevision(%d) is %v", lowest, revision, got)
				}
			}
		}
		for _, n := range c.nodes {
			n.stop()
		}
	})
}

// A node that is away may return with an older program.
func TestNothingIsDealtWhileAMemberIsAway(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &mixedCluster{t, &simStream{grown: make(chan struct{})}, map[string]*simNode{}}
		expect := func(when string, want bool) {
			if got := c.nodes["n1"].store.CanDeal(); got != want {
				t.Errorf("when %s, CanDeal is %v", when, got)
			}
		}
		for _, name := range []string{"n1", "n2", "n3"} {
			c.start(name, Member{}.withFormat())
		}
		expect("all run", true)
		r := c.nodes["n1"].replicated.replicatedLog
		c.commit(logstore.Put(stoppingPrefix+"n3", []byte(r.s.stoppingMark(r.roster.Members["n3"].Epoch))))
		expect("one stops", false)
		c.start("n3", Member{}.withFormat())
		expect("it is back", true)
		c.nodes["n3"].stop()
		c.start("n3", Member{Serves: map[string]string{formatEntry: "3"}}.withFormat())
		expect("it reads no proposal that deals", false)
		c.tell(roster.KindGone, "n3")
		expect("it is gone", false)
		c.tell(roster.KindForget, "n3")
		expect("it is removed", true)
		for _, n := range c.nodes {
			n.stop()
		}
	})
}

func TestAnAwaitedSeedTakesNoFeatureAway(t *testing.T) {
	t.Parallel()
	for what, c := range map[string]struct {
		base           uint64
		joined, seeds  int
		wantedRevision int
	}{
		"a new cluster awaits a founder": {0, 2, 3, 0},
		"a fourth node is prepared":      {0, 3, 4, logstore.LatestRevision},
		"a single node grows to three":   {baseFor(1), 1, 3, logstore.LatestRevision},
	} {
		r := &replicatedLog{o: &Options{Seeds: make([]string, c.seeds)}, roster: roster.New()}
		r.s = &stream{numbering: numbering{c.base}, replicas: 3}
		for _, name := range []string{"n1", "n2", "n3"}[:c.joined] {
			r.roster.Members[name], r.roster.Writers[name] = roster.Member(Member{}.withFormat()), &roster.Writer{}
		}
		r.noteFormats()
		if got := r.LowestRevision(); got != c.wantedRevision || r.CanShare() != (got > 0) {
			t.Errorf("%s: revision %d, want %d; sharing is %v", what, got, c.wantedRevision, r.CanShare())
		}
	}
}

// An older node must encode a member to the same bytes, so Member may get no new field.
func TestAMemberHasOnlyFieldsThatOlderNodesKeep(t *testing.T) {
	t.Parallel()
	got, err := json.Marshal(Member{Name: "n", Serves: map[string]string{"amqp": "a:1"}}.withFormat())
	want := `{"name":"n","epoch":0,"live":false,"id":0,"serves":{"amqp":"a:1","log-format":"5","revision":"12"}}`
	if err != nil || string(got) != want {
		t.Errorf("got %s (%v), want %s", got, err, want)
	}
}
