package cluster

import (
	"errors"
	"os"
	"path/filepath"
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

// replaceRunning starts a successor of n3, whose process follows the log past that join.
func (c *trio) replaceRunning(t *testing.T) (successor *member) {
	old := c.nodes[2]
	old.p.greetAs("") // a paused process does not defend its name
	successor = &member{t: c, i: 2, name: old.name, dir: t.TempDir(), listen: seed.FreeAddress(t)}
	t.Cleanup(successor.stop)
	must(t, successor.start(limited(t)))
	c.await("the old log has the successor's join", func() bool {
		m, _, _ := old.n.storedMember(old.name)
		return m.Server == successor.p.b.name
	})
	return successor
}

// The successor is not there to tell.
func TestAReplacedNodeLearnsOfThatFromTheLog(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	old := c.nodes[2]
	c.replaceRunning(t).stop()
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
	old, err := p.Open(limited(t), logstore.Options{Dir: dir, SegmentBytes: smallSegments})
	must(t, err)
	_, err = old.Join(limited(t), Member{})
	must(t, errors.Join(err, old.Close()))
	p.greetAs("")
	_, stop := mustJoin(t, url, "n2", t.TempDir())
	stop()
	if old, err = p.Open(limited(t), logstore.Options{Dir: dir, SegmentBytes: smallSegments}); err == nil {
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
	c.awaitNoVote(server)
	c.awaitOwnVoters()
	return oldDir
}

func (c *trio) awaitNoVote(server string) {
	c.await(server+" has no vote", func() bool {
		a, b := c.nodes[0].n.joinInfo(), c.nodes[1].n.joinInfo()
		return a != nil && b != nil && isRemovedVoter(server, []greeting{{JoinInfo: a}, {JoinInfo: b}})
	})
}

// forgetEpoch leaves a directory as an earlier release does.
func forgetEpoch(t *testing.T, dir string) {
	h, err := readHome(dir)
	must(t, err)
	h.Epoch = 0
	must(t, h.write(dir))
}

// A service manager starts the old directory again and again, also while the successor is down. In
// the second case the successor is no seed, so the old directory's process does not dial it.
func TestAReplacedDirectoryOfAnEarlierReleaseStaysOut(t *testing.T) {
	t.Parallel()
	for name, sawSuccessor := range map[string]bool{"stopped before": false, "followed past the join": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			sim.Test(t)
			c := newTrio(t)
			c.start()
			old, successor := c.nodes[2], c.nodes[2]
			if sawSuccessor {
				successor = c.replaceRunning(t)
				old.stop()
			} else {
				old = &member{t: c, name: old.name, dir: c.replaceLast(t), listen: seed.FreeAddress(t)}
				defer old.stop()
			}
			forgetEpoch(t, old.dir)
			old.scoutLimit = time.Minute
			c.await("the successor takes writes", func() bool { return successor.n.joinInfo() != nil })
			wantError(t, old.start(limited(t)), "was replaced")
			successor.stop()
			wantError(t, old.start(limited(t)), "was replaced")
		})
	}
}

func TestAReplacedDirectoryOfAnEarlierReleaseStaysOutOfAnOutsideServer(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	url, dir := outsideServer(t), t.TempDir()
	_, stop := mustJoin(t, url, "n1", dir)
	mustJoin(t, url, "n2", t.TempDir())
	stop()
	forgetEpoch(t, dir)
	mustJoin(t, url, "n1", t.TempDir())
	_, _, err := tryJoin(t, url, "n1", dir)
	wantError(t, err, "was replaced")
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
	c.await("n1 takes writes", func() bool { return woken.n.joinInfo() != nil })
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
	for name, replace := range map[string]func(*testing.T, *trio) (oldDir string){
		"it was stopped before": func(t *testing.T, c *trio) string { return c.replaceLast(t) },
		"it has never joined": func(t *testing.T, c *trio) string {
			dir := c.replaceLast(t)
			must(t, os.Remove(filepath.Join(OrderDir(dir), homeFile)))
			return dir
		},
		"its log has the successor's join": func(t *testing.T, c *trio) string {
			old, server := c.nodes[2], c.nodes[2].p.b.name
			successor := c.replaceRunning(t)
			old.stop()
			c.awaitNoVote(server)
			successor.stop()
			return old.dir
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			sim.Test(t)
			c := newTrio(t)
			c.start()
			c.putBackUnanswered(t, replace(t, c))
			c.awaitOwnVoters()
			c.equal()
		})
	}
}

// putBackUnanswered starts n3 in a directory, while the others do not greet as members.
func (c *trio) putBackUnanswered(t *testing.T, dir string) {
	last := c.nodes[2]
	last.stop()
	last.dir = dir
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
}
