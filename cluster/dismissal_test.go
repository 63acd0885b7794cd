package cluster

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// No member runs that could tell it.
func TestARemovedNodeLearnsOfThatFromTheLog(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	url, dir := outsideServer(t), t.TempDir()
	first, stopFirst := mustJoin(t, url, "n1", t.TempDir())
	second, stop := mustJoin(t, url, "n2", dir)
	wantError(t, first.Remove(t.Context(), "n2"), "is live")
	must(t, second.Leave(limited(t)))
	stop()
	must(t, first.Remove(t.Context(), "n2"))
	stopFirst()
	_, _, err := tryJoin(t, url, "n2", dir)
	wantError(t, err, "was removed")
}

// greetAs changes the name in a process's greetings.
func (p *Peer) greetAs(name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.self.Node = name
}

// The old process follows the log past its successor's join, and the successor is not there to
// tell.
func TestAReplacedNodeLearnsOfThatFromTheLog(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	old := c.nodes[2]
	old.p.greetAs("") // a paused process does not defend its name
	successor := &member{t: c, i: 2, name: old.name, dir: t.TempDir(), listen: seed.FreeAddress(t)}
	defer successor.stop()
	must(t, successor.start(limited(t)))
	c.await("the old log has the successor's join", func() bool {
		m, _, _ := old.n.storedMember(old.name)
		return m.Server == successor.p.b.name
	})
	successor.stop()
	must(t, old.n.Close())
	wantError(t, old.join(limited(t)), "was replaced")
}

func TestAReplacedNodeStaysOutOfAnOutsideServer(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	url, dir := outsideServer(t), t.TempDir()
	mustJoin(t, url, "n1", t.TempDir())
	o := Options{Name: "test", Node: "n2", Dir: dir, External: []string{url}, Replicas: 1, GoneAfter: time.Hour}
	p, err := Start(o)
	must(t, err)
	old, err := p.Open(limited(t), logstore.Options{Dir: dir})
	must(t, err)
	_, err = old.Join(limited(t), Member{})
	must(t, errors.Join(err, old.Close()))
	p.greetAs("")
	_, stop := mustJoin(t, url, "n2", t.TempDir())
	stop()
	if old, err = p.Open(limited(t), logstore.Options{Dir: dir}); err == nil {
		must(t, old.Close())
	}
	wantError(t, err, "was replaced")
	must(t, p.Close())
	if p, err = Start(o); err == nil {
		must(t, p.Close())
	}
	wantError(t, err, "was replaced")
	for range 2 { // the note is about the old name
		_, stop = mustJoin(t, url, "n3", dir)
		stop()
	}
}

// replaceLast gives n3 an empty disk, and waits until the old one, which it returns, has no vote.
func (c *trio) replaceLast(t *testing.T) (oldDir string) {
	last := c.nodes[2]
	oldDir, server := last.dir, last.p.b.name
	last.stop()
	last.dir = t.TempDir()
	must(t, last.start(limited(t)))
	c.await("the old disk has no vote", func() bool {
		a, b := c.nodes[0].n.roll(), c.nodes[1].n.roll()
		return a != nil && b != nil && lostItsVote(server, []greeting{{Roll: a}, {Roll: b}})
	})
	c.awaitOwnVoters()
	return oldDir
}

func TestAWokenPredecessorKeepsItsSuccessorOutOnlyForNow(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	c.replaceLast(t)
	woken, successor := c.nodes[0], c.nodes[2]
	successor.stop()
	successor.scoutLimit = time.Minute
	c.await("n1 takes writes", func() bool { return woken.n.roll() != nil })
	woken.p.greetAs(successor.name) // it is in its first epoch, as the predecessor was
	wantError(t, successor.start(limited(t)), "give each node a unique name")
	woken.p.greetAs(woken.name)
	must(t, successor.start(limited(t)))
}

// joinOrRestart joins, and starts again after a fault, as the gateway does.
func (m *member) joinOrRestart(t *testing.T) {
	err := m.join(limited(t))
	if errors.As(err, new(*FaultError)) {
		t.Log(err)
		m.stop()
		m.scoutLimit = time.Minute
		err = m.start(limited(t))
	}
	must(t, err)
}

func TestADiskThatIsPutBackWhileAllNodesStartGetsAVote(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	oldDir := c.replaceLast(t)
	for _, m := range c.nodes {
		m.stop()
	}
	c.nodes[2].dir = oldDir
	for _, m := range c.nodes {
		var err error
		m.p, err = Start(m.options())
		must(t, err)
	}
	var joining sync.WaitGroup
	defer joining.Wait()
	for _, m := range c.nodes[:2] {
		joining.Go(func() { wantError(t, m.join(limited(t)), "") })
	}
	c.nodes[2].joinOrRestart(t)
	joining.Wait()
	c.awaitOwnVoters()
	c.equal()
}

// The other servers have run all the time, so they remember the removal of the disk's server.
func TestADiskThatIsPutBackWhileNoMemberAnswersGetsAVote(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	oldDir, last := c.replaceLast(t), c.nodes[2]
	last.stop()
	last.dir = oldDir
	answer := func(asMember bool) {
		for _, m := range c.nodes[:2] {
			m.p.mu.Lock()
			m.p.member = nil
			if asMember {
				m.p.member = m.n
			}
			m.p.mu.Unlock()
		}
	}
	answer(false)
	var err error
	last.p, err = Start(last.options())
	must(t, err)
	answer(true)
	last.joinOrRestart(t)
	c.awaitOwnVoters()
	c.equal()
}
