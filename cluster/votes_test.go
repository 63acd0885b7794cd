package cluster

import (
	"os"
	"sync"
	"testing"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore"
)

// loseDisk stops the node and empties its directory.
func (m *member) loseDisk() {
	m.stop()
	must(m.t.t, os.RemoveAll(m.dir))
}

// comeAndGo starts the node's server, and ends it when the meta group's leader has reached it.
func (m *member) comeAndGo() {
	var err error
	m.p, err = Start(m.options())
	must(m.t.t, err)
	m.t.await("the leader reaches the server", func() bool {
		_, commit, _ := m.p.b.metaNode().Progress()
		return commit > 0 && m.p.b.metaNode().Current()
	})
	m.stop()
}

// startTogether starts some nodes, and returns when they have joined.
func (c *trio) startTogether(nodes ...*member) {
	(&trio{t: c.t, nodes: nodes}).start()
}

func TestTwoNodesOutliveAReplacementThatNeverJoins(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	first, second, lost := c.nodes[0], c.nodes[1], c.nodes[2]
	lost.loseDisk()
	lost.comeAndGo()
	if voters := first.p.b.voters(); len(voters) != 3 {
		t.Fatalf("the voters are %v", voters)
	}
	first.stop()
	second.stop()
	c.startTogether(first, second)
	second.put("two", nil)

	lost.loseDisk()
	must(t, lost.start(limited(t)))
	c.await("the successor votes", func() bool {
		voters := first.p.b.voters()
		if len(voters) > 3 {
			t.Fatalf("the successor votes beside its predecessor: %v", voters)
		}
		_, votes := voters[voterOf(lost.p.b.name)]
		return votes
	})
	c.awaitOwnVoters()
	c.equal()
}

// No member answers the node with other data before its server starts, so it is refused late.
func TestTwoNodesOutliveAThirdThatIsRefusedAtACommonStart(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	for _, m := range c.nodes {
		m.stop()
	}
	odd := c.nodes[0]
	odd.loseDisk()
	serveAlone(t, odd.dir, func(s *logstore.Store) { put(t, s, "other", nil) })
	var err error
	odd.p, err = Start(odd.options())
	must(t, err)
	var refused sync.WaitGroup
	defer refused.Wait()
	refused.Go(func() {
		wantError(t, odd.join(limited(t)), "has data of its own")
		odd.stop()
	})
	c.startTogether(c.nodes[1:]...)
	refused.Wait()
	if voters := c.nodes[1].p.b.voters(); len(voters) != 3 {
		t.Errorf("the voters are %v", voters)
	}
	c.nodes[1].put("two", nil)
}
