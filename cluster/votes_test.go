package cluster

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// loseDisk stops the node and empties its directory.
func (m *member) loseDisk() {
	m.stop()
	must(m.t.t, os.RemoveAll(m.dir))
}

// comeAndGo starts the node's server, and ends it when the meta group's leader has reached it.
// It returns the voters that the server knew then.
func (m *member) comeAndGo() map[natsd.VoterID]string {
	var err error
	m.p, err = Start(m.options())
	must(m.t.t, err)
	m.t.await("the leader reaches the server", func() bool {
		_, commit, _ := m.p.b.metaNode().Progress()
		return commit > 0 && m.p.b.metaNode().Current()
	})
	defer m.stop()
	return m.p.b.voters()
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
	if known, voters := lost.comeAndGo(), first.p.b.voters(); len(voters) != 3 || len(known) > 3 {
		t.Fatalf("the voters are %v, and the replacement counts %v", voters, known)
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
		_, votes := voters[natsd.VoterOf(lost.p.b.name)]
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
		wantError(t, odd.join(limited(t)), "has existing data")
		odd.stop()
	})
	c.startTogether(c.nodes[1:]...)
	refused.Wait()
	if voters := c.nodes[1].p.b.voters(); len(voters) != 3 {
		t.Errorf("the voters are %v", voters)
	}
	c.nodes[1].put("two", nil)
}

func TestScoutsDoNotShrinkTheMajorityOfServersThatStart(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	c := newTrio(t)
	for i := 3; i < 5; i++ {
		c.seeds = append(c.seeds, seed.FreeAddress(t))
		c.nodes = append(c.nodes, &member{t: c, i: i, name: fmt.Sprint("n", i+1), dir: t.TempDir()})
	}
	c.start()
	c.await("all servers know five voters", func() bool {
		return !slices.ContainsFunc(c.nodes, func(m *member) bool { return len(m.p.b.voters()) < 5 })
	})
	for _, m := range c.nodes {
		m.stop()
	}
	for i, m := range c.nodes {
		var err error
		if i < 2 {
			m.p, err = Start(m.options())
		} else {
			scout := &Peer{id: m.name}
			scout.o, err = m.options().withDefaults()
			must(t, err)
			_, err = scout.scout()
		}
		must(t, err)
	}
	meta := c.nodes[0].p.b.metaNode()
	term := meta.Term()
	c.await("two elections have begun", func() bool { return meta.Term() > term+1 || !meta.Leaderless() })
	if needed := meta.QuorumNeeded(); needed != 3 {
		t.Errorf("%d of five servers are a majority", needed)
	}
}

func TestAVoteThatAnEarlierReleaseGaveIsNamedAndTheAdviceHelps(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	c := newTrio(t)
	c.start()
	first, second, lost := c.nodes[0], c.nodes[1], c.nodes[2]
	for _, m := range c.nodes {
		c.await("the node gives the votes", m.p.b.managesVoters.Load)
		natsd.SetManaged(m.p.b.metaNode(), false)
	}
	lost.loseDisk()
	must(t, second.n.Close()) // so that no node takes the vote away in time
	second.n = nil
	c.await("writes are refused", func() bool { return first.n.store.Available() != nil })
	lost.comeAndGo()
	for _, m := range c.nodes[:2] {
		c.await("the votes are tied", func() bool { return m.p.b.isTied(3, m.p.b.voters()) && m.p.b.metaNode().Leaderless() })
	}
	wantError(t, first.n.Remove(t.Context(), lost.name), tieAdvice)
	second.stop()
	var err error
	second.p, err = Start(second.options())
	must(t, err)
	c.await("the nodes advise an empty node", func() bool {
		return strings.Contains(second.p.o.timeoutCause(t.Context()), tieAdvice) &&
			strings.Contains(fmt.Sprint(first.n.tieWarnings()), tieAdvice)
	})
	var joining sync.WaitGroup
	defer joining.Wait()
	joining.Go(func() { wantError(t, second.join(limited(t)), "") })
	lost.loseDisk()
	must(t, lost.start(limited(t)))
	joining.Wait()
	c.awaitOwnVoters()
}

func TestASizeThatWasGuessedTooLowIsCorrected(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	c.awaitOwnVoters()
	c.await("the leader takes a wrong size", func() bool {
		return slices.ContainsFunc(c.nodes, func(m *member) bool { return m.p.b.metaNode().AdjustClusterSize(2) == nil })
	})
	c.await("all servers count three voters", func() bool {
		return !slices.ContainsFunc(c.nodes, func(m *member) bool { return m.p.b.metaNode().ClusterSize() != 3 })
	})
}
