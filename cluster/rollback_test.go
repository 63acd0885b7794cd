package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore"
)

func TestOnlyARestoreOfAllNodesFoundsANewOrder(t *testing.T) {
	at := &position{roster: &roster{members: map[string]Member{"a": {}, "b": {}, "c": {}}}}
	early, late, damaged := greeting{Last: 1, Misfit: outOfStep}, greeting{Last: 2, Misfit: outOfStep}, greeting{Misfit: unreadable}
	for name, c := range map[string]struct {
		nodes []greeting
		want  string
	}{
		"all are out of step": {[]greeting{early, late, late}, "b"},
		"one is damaged":      {[]greeting{damaged, early, late}, "c"},
		"two are damaged":     {[]greeting{damaged, damaged, late}, ""},
		"one is offline":      {[]greeting{early, late}, ""},
		"one may yet follow":  {[]greeting{early, late, {Last: 1}}, ""},
	} {
		all := map[string][]greeting{}
		for i, g := range c.nodes {
			g.Node = "abc"[i : i+1]
			all[g.Node] = []greeting{g}
		}
		if got := refounder(at, all); got != c.want {
			t.Errorf("%s: the refounder is %q, want %q", name, got, c.want)
		}
	}
}

func TestAnOrderThatFitsNoLogIsFoundedAnew(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	old := c.nodes[0].n.s
	for i, m := range c.nodes { // the servers go on
		if i == 1 {
			put(t, m.n.store, "not in the first log", nil)
		}
		must(t, m.n.Close())
		m.n = nil
	}
	c.await("the order is trimmed", func() bool { return old.s.Purge(t.Context()) == nil })
	errs := make(chan error)
	for _, m := range c.nodes {
		go func() {
			var err error
			if m.n, err = m.p.Open(limited(t), logstore.Options{Dir: m.dir}); err == nil {
				_, err = m.n.Join(limited(t), Member{})
			}
			errs <- err
		}()
	}
	must(t, errors.Join(<-errs, <-errs, <-errs))
	c.equal()
	first := c.nodes[0].n
	if onlyAside(t, first); first.s.identity == old.identity || !has(first.store, "not in the first log") {
		t.Error("the new order did not begin with the furthest log")
	}
	if !slices.ContainsFunc(c.nodes[:], func(m *member) bool { return slices.Contains(m.n.SetupWarnings(), refoundedWarning) }) {
		t.Error("no node warns of the new order")
	}
}

func TestAServerWithEntriesThatTheOrderLostGivesUpItsName(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	m := c.nodes[0]
	c.await("the node's copy is found to fit", func() bool {
		stored, _ := findReplica(m.dir, m.n.s.identity).latest(m.n.order.last.Load())
		return stored > 0 && m.n.checkReplica(t.Context()) == nil
	})
	other, _ := mustJoin(t, outsideServer(t), "n9", t.TempDir())
	otherHistory := &stream{identity: m.n.s.identity, s: other.s.s, js: other.s.js}
	c.await("the fault", func() bool {
		(&Node{o: m.n.o, p: m.p, s: otherHistory}).checkReplica(t.Context()) // the fault counts
		return m.p.Fault() != nil
	})
	if _, err := os.Stat(filepath.Join(OrderDir(m.dir), nameFile)); err == nil {
		t.Error("the server has kept its name")
	}
}
