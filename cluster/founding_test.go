package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestTheFounderIsTheNodeWithData(t *testing.T) {
	empty, data := greeting{Ready: true}, greeting{Ready: true, Last: 7}
	for name, c := range map[string]struct {
		nodes           []greeting
		founder, reason string
		isFinal         bool
	}{
		"all are empty":        {[]greeting{empty, empty}, "a", "", false},
		"one has data":         {[]greeting{empty, data, empty}, "b", "", false},
		"one has not looked":   {[]greeting{empty, {}, empty}, "", "'b' has not read its log", false},
		"two have data":        {[]greeting{data, empty, data}, "", "'a' and 'c' both have data", true},
		"one has lost its own": {[]greeting{empty, {Ready: true, Identity: "x"}}, "", recoverAdvice, true},
		"one was quicker":      {[]greeting{empty, {Ready: true, Identity: "x", Roll: &roll{}}}, "", "takes writes", false},
	} {
		for i := range c.nodes {
			c.nodes[i].Node = "abc"[i : i+1]
		}
		founder, err := chooseFounder(c.nodes)
		wantError(t, err, c.reason)
		if founder != c.founder || errors.As(err, new(*permanentError)) != c.isFinal {
			t.Errorf("%s: the founder is %q, with the error %#v", name, founder, err)
		}
	}
}

func TestAnEmptyNodeLeavesTheFoundingOnAnOutsideNATSToOneWithData(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	url, dir := outsideServer(t), t.TempDir()
	serveAlone(t, dir, func(s *logstore.Store) { put(t, s, "kept", nil) })
	start := func(name, dir string) *Peer {
		p, err := Start(Options{Name: "test", Node: name, Dir: dir, External: []string{url}, Replicas: 1})
		must(t, err)
		t.Cleanup(func() { must(t, p.Close()) })
		return p
	}
	empty, full := start("n1", t.TempDir()), start("n2", dir)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		_, err := empty.Open(ctx, logstore.Options{Dir: empty.o.Dir})
		ended <- err
	}()
	seed.Await(t, "the empty node waits", func() bool { return strings.Contains(empty.Waiting(), "'n2' has not read its log") })
	n, err := full.Open(limited(t), logstore.Options{Dir: dir})
	must(t, err)
	cancel()
	if err := <-ended; !has(n.store, "kept") || !errors.Is(err, context.Canceled) {
		t.Errorf("the order has begun without the data; the empty node ends with %v", err)
	}
	must(t, n.Close())
}

// One disk is lost, and the cluster grows, while the two nodes that have the replicated log are
// down.
func TestEmptyNodesElectNoLeaderWhileTheMembersAreDown(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	c.nodes[1].put("kept", nil)
	for _, m := range c.nodes {
		m.stop()
	}
	must(t, os.RemoveAll(c.nodes[0].dir))
	for i := 3; i < 5; i++ {
		c.nodes = append(c.nodes, &member{t: c, i: i, name: fmt.Sprint("n", i+1), dir: t.TempDir(), listen: seed.FreeAddress(t)})
	}
	var starting sync.WaitGroup
	defer starting.Wait()
	for _, i := range []int{0, 3, 4, 1, 2} {
		m := c.nodes[i]
		var err error
		m.p, err = Start(m.options())
		must(t, err)
		starting.Go(func() {
			if err := m.join(limited(t)); err != nil {
				t.Errorf("starting %s: %v", m.name, err)
			}
		})
		if i == 4 {
			c.await("the empty nodes wait", func() bool { return strings.Contains(m.p.Waiting(), c.seeds[1]+" is missing") })
		}
	}
	starting.Wait()
	if !t.Failed() && !has(c.nodes[4].n.store, "kept") {
		t.Error("the cluster has lost its data")
	}
}
