package cluster

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestTheStatusNamesTheWayOutWhenNoReplicaCanLead(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	c := newTrio(t)
	c.start()
	c.equal()
	at := slices.IndexFunc(c.nodes, func(m *member) bool { return m.p.b.streamNode().Leader() })
	running, starting := c.nodes[(at+1)%3], c.nodes[(at+2)%3]
	must(t, running.p.b.streamNode().PauseApply())
	must(t, starting.p.b.streamNode().PauseApply())
	c.nodes[at].stop()
	must(t, starting.n.Close())
	joined := make(chan error, 1)
	go func() { joined <- starting.join(t.Context()) }()
	warns := func() bool { return slices.Contains(running.n.Status(t.Context()).Warnings, deadlockWarning) }
	if time.Sleep(deadlockAfter / 2); warns() {
		t.Error("a recovery is advised while an election may still succeed")
	}
	c.await("both nodes name the way out", func() bool { return warns() && strings.Contains(starting.p.Waiting(), deadlockWarning) })
	running.p.b.streamNode().ResumeApply()
	starting.p.b.streamNode().ResumeApply()
	must(t, <-joined)
	c.await("the warning ends", func() bool { return !warns() })
}

func TestTheStatusNamesTheWayOutWhenAnExternalNATSTakesNoWrite(t *testing.T) {
	t.Parallel()
	external := situation{isExternal: true}
	for name, c := range map[string]struct {
		situation situation
		writing   writing
		warns     bool
	}{
		"no write for long":  {external, writing{stuck: deadlockAfter}, true},
		"an election":        {external, writing{stuck: deadlockAfter / 2}, false},
		"slow disks":         {external, writing{stuck: deadlockAfter, slow: time.Second}, false},
		"no connection":      {external, writing{stuck: deadlockAfter, isDisconnected: true}, false},
		"an embedded server": {situation{}, writing{stuck: deadlockAfter}, false},
	} {
		if got := c.situation.mayBeDeadlocked(c.writing); got != c.warns {
			t.Errorf("with %s, the status warns: %t", name, got)
		}
	}
}
