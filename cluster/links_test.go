package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const meshGoneAfter = 10 * time.Second

// mesh runs the membership of simulated nodes, whose beats travel over links that can be cut.
type mesh struct {
	sims  []*simNode
	nodes []*Node
	cut   map[link]bool
	// isOld names a node that neither says whom it misses nor relays, like an earlier release.
	isOld string
}

// withMesh runs a test on the nodes n1, n2 and so on, of which n1 leads.
func withMesh(t *testing.T, count int, test func(t *testing.T, m *mesh)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := &mesh{sims: simNodes(t, count), cut: map[link]bool{}}
		synctest.Wait()
		for _, sim := range m.sims {
			defer sim.stop()
			n := sim.node()
			defer n.stop()
			n.p, n.o.GoneAfter = &Peer{}, meshGoneAfter
			n.replicated.out.mu.Lock()
			n.replicated.out.resendAfter, n.replicated.out.resendPause = resendAfter, resendPause
			n.replicated.out.mu.Unlock()
			must(t, n.view.refresh(n.store))
			n.view.begin(sim.epoch)
			go n.follow()
			go n.tick()
			go n.tryWritingWhileCut()
			m.nodes = append(m.nodes, n)
		}
		m.run(2 * time.Second)
		m.expect(t, "n1", count)
		test(t, m)
	})
}

func (m *mesh) run(d time.Duration) {
	for range d / beatEvery {
		for _, n := range m.nodes {
			b := n.ownBeat(time.Now())
			if n.o.Node == m.isOld {
				b.Misses = nil
			}
			m.send(n.o.Node, b)
		}
		time.Sleep(beatEvery)
		synctest.Wait()
	}
}

func (m *mesh) send(from string, b beat) {
	for _, n := range m.nodes {
		if !m.cut[linkOf(from, n.o.Node)] && n.noteBeat(&b, time.Now()) && n.o.Node != m.isOld {
			relayed := b
			relayed.Via = n.o.Node
			m.send(n.o.Node, relayed)
		}
	}
}

func (m *mesh) expect(t *testing.T, leader string, live int) {
	t.Helper()
	if n := m.nodes[1]; n.Leader() != leader || len(n.Live()) != live {
		t.Fatalf("'%s' leads and %d nodes are live, not '%s' and %d", n.Leader(), len(n.Live()), leader, live)
	}
}

func TestOneCutLinkTakesNoNodeOut(t *testing.T) {
	for _, old := range []string{"", "n1", "n2"} {
		t.Run("old="+old, func(t *testing.T) {
			withMesh(t, 3, func(t *testing.T, m *mesh) {
				m.isOld, m.cut[linkOf("n1", "n2")] = old, true
				m.run(2 * meshGoneAfter)
				m.expect(t, "n1", 3)
				for _, n := range m.nodes {
					if w := n.situation(time.Now()).linkWarnings(); len(w) != 1 || !strings.Contains(w[0], "'n1' and 'n2'") {
						t.Errorf("%s warns: %q", n.o.Node, w)
					}
				}
				clear(m.cut)
				m.run(time.Second)
				before := m.nodes[2].replicated.last.Load()
				m.run(2 * tryEvery)
				if n := m.nodes[2]; len(n.situation(time.Now()).linkWarnings()) > 0 || n.replicated.last.Load() != before {
					t.Error("a node still warns or tries the order after the link was mended")
				}
			})
		})
	}
}

func TestAStartingNodeDoubtsItsLinksUntilItKnowsThem(t *testing.T) {
	for _, cut := range [][][2]string{nil, {{"n1", "n2"}}, {{"n1", "n3"}}} {
		t.Run(fmt.Sprint(cut), func(t *testing.T) {
			withMesh(t, 3, func(t *testing.T, m *mesh) {
				for _, l := range cut {
					m.cut[l] = true
				}
				m.run(2 * quietAfter)
				n := m.nodes[1]
				n.view.mu.Lock()
				n.view.init("n2")
				n.view.cuts = nil
				n.view.mu.Unlock()
				got, known := n.CutLinks()
				for end := time.Now().Add(2 * quietAfter); !known && time.Now().Before(end); got, known = n.CutLinks() {
					m.run(beatEvery)
				}
				if !known || !slices.Equal(got, cut) {
					t.Errorf("the cut links are %v; that is known: %v", got, known)
				}
			})
		})
	}
}

// The replicated log's leader is n3, so only its neighbours can write. The cluster's leader is not
// among them.
func TestARingKeepsTheNodesThatCanWrite(t *testing.T) {
	withMesh(t, 5, func(t *testing.T, m *mesh) {
		for i, n := range m.nodes {
			m.cut[linkOf(n.o.Node, m.nodes[(i+2)%5].o.Node)] = true
		}
		m.sims[0].isCut.Store(true)
		m.sims[4].isCut.Store(true)
		m.run(3 * meshGoneAfter)
		var live []string
		for _, member := range m.nodes[2].Live() {
			live = append(live, member.Name)
		}
		if !slices.Equal(live, []string{"n2", "n3", "n4"}) || !slices.Contains(live, m.nodes[2].Leader()) {
			t.Errorf("%v are live, and '%s' leads", live, m.nodes[2].Leader())
		}
		for _, n := range m.nodes[1:4] {
			must(t, n.store.Available())
		}
	})
}

func TestAnElectionStrandsNoNode(t *testing.T) {
	withMesh(t, 3, func(t *testing.T, m *mesh) {
		m.cut[linkOf("n2", "n3")] = true
		for _, isCut := range []bool{true, false} {
			for _, sim := range m.sims {
				sim.isCut.Store(isCut)
			}
			m.run(2 * meshGoneAfter)
		}
		m.expect(t, "n1", 3)
	})
}

func TestANodeWithAllItsLinksMayBeSlow(t *testing.T) {
	withMesh(t, 3, func(t *testing.T, m *mesh) {
		m.cut[linkOf("n1", "n2")] = true
		m.sims[2].isCut.Store(true)
		m.run(2 * meshGoneAfter)
		m.expect(t, "n1", 3)
	})
}

func TestAStrandedNodeIsToldThatItIsGone(t *testing.T) {
	withMesh(t, 3, func(t *testing.T, m *mesh) {
		leader, sim := m.nodes[0], m.sims[2]
		stranded := sim.node() // it follows no replicated log
		defer stranded.stop()
		stranded.replicated, stranded.events = &replicatedLog{}, make(chan event, 1)
		stranded.replicated.events = stranded.events
		m.cut[linkOf("n1", "n3")] = true
		sim.isCut.Store(true)
		for _, c := range []struct {
			wait   time.Duration
			epoch  uint64
			isGone bool
		}{{meshGoneAfter, sim.epoch, false}, {meshGoneAfter, sim.epoch + 1, false}, {0, sim.epoch, true}} {
			m.run(c.wait)
			stranded.view.begin(c.epoch)
			stranded.noteBeat(new(leader.ownBeat(time.Now())), time.Now())
			if got := len(stranded.events) > 0; got != c.isGone {
				t.Errorf("%+v: being gone is %v", c, got)
			}
		}
	})
}
