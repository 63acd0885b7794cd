package cluster

import (
	"encoding/json"
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore/revision"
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

func TestFeaturesWaitForTheRevisionThatAddedThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &mixedCluster{t, &simStream{grown: make(chan struct{})}, map[string]*simNode{}}
		c.start("n1", Member{}.withFormat())
		c.start("n2", Member{}.withFormat())
		for lowest, announced := range map[int]string{0: "", 10: "10", 11: "11"} {
			c.start("n3", Member{Serves: map[string]string{revisionEntry: announced}})
			for needed := 1; needed <= revision.Latest; needed++ {
				if got := c.nodes["n1"].store.AllHaveRevision(needed); got != (needed <= lowest) {
					t.Errorf("with a member of revision %d, AllHaveRevision(%d) is %v", lowest, needed, got)
				}
			}
		}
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
		"a fourth node is prepared":      {0, 3, 4, revision.Latest},
		"a single node grows to three":   {baseFor(1), 1, 3, revision.Latest},
	} {
		r := &replicatedLog{o: &Options{Seeds: make([]string, c.seeds)}, roster: roster.New()}
		r.s = &stream{numbering: numbering{c.base}, replicas: 3}
		for _, name := range []string{"n1", "n2", "n3"}[:c.joined] {
			r.roster.Members[name], r.roster.Writers[name] = roster.Member(Member{}.withFormat()), &roster.Writer{}
		}
		r.noteRevisions()
		if got := r.LowestRevision(); got != c.wantedRevision {
			t.Errorf("%s: revision %d, want %d", what, got, c.wantedRevision)
		}
	}
}

func TestOnlyARunningOldMemberIsRefused(t *testing.T) {
	t.Parallel()
	for what, c := range map[string]struct {
		greetings []greeting
		isRefused bool
	}{
		"it runs":              {[]greeting{{Node: "n1"}}, true},
		"it has crashed":       {[]greeting{{Node: "n2"}}, false},
		"it runs this release": {[]greeting{{Node: "n1", Revision: revision.Latest}}, false},
	} {
		if err := refuseOld([]Member{{Name: "n1"}}, c.greetings); (err != nil) != c.isRefused {
			t.Errorf("if %s, the error is %v", what, err)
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
