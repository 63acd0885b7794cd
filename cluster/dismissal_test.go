package cluster

import (
	"encoding/json"
	"testing"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore"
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

func TestAReplacedNodeLearnsOfThatFromTheLog(t *testing.T) {
	t.Parallel()
	successor, err := json.Marshal(Member{Name: "n1", Server: "n1-new"})
	must(t, err)
	serveAlone(t, t.TempDir(), func(s *logstore.Store) {
		put(t, s, memberPrefix+"n1", successor)
		put(t, s, writerPrefix+"n1", new(writer).encode())
		check := func(own, was string) error {
			p := &Peer{b: &broker{name: own}, home: home{Node: "n1", Identity: "x"}}
			n := &Node{o: &Options{Node: "n1"}, p: p, s: &stream{identity: "x"}, store: s}
			return n.checkDismissal(Member{Server: was})
		}
		wantError(t, check("n1-old", "n1-old"), "was replaced")
		wantError(t, check("n1-new", "n1-new"), "")
		wantError(t, check("n1-putback", "n1-old"), "")
	})
}
