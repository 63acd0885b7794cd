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
		"two have data":        {[]greeting{data, empty, data}, "", "'a' and 'c' both have existing data", true},
		"one has lost its own": {[]greeting{empty, {Ready: true, Identity: "x"}}, "", recoverAdvice, true},
		"one was quicker":      {[]greeting{empty, {Ready: true, Identity: "x", JoinInfo: &joinInfo{}}}, "", "accepts writes", false},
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
		_, err := empty.Open(ctx, logstore.Options{Dir: empty.o.Dir, SegmentBytes: smallSegments})
		ended <- err
	}()
	seed.Await(t, "the empty node waits", func() bool { return strings.Contains(empty.Waiting(), "'n2' has not read its log") })
	n, err := full.Open(limited(t), logstore.Options{Dir: dir, SegmentBytes: smallSegments})
	must(t, err)
	cancel()
	if err := <-ended; !has(n.store, "kept") || !errors.Is(err, context.Canceled) {
		t.Errorf("the order has begun without the data; the empty node ends with %v", err)
	}
	must(t, n.Close())
}

// NATS loses the stream while its only member is paused, and an empty node founds another one.
func TestAMemberConfirmsNothingThroughAStreamThatWasFoundedAgain(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	url, dir := outsideServer(t), t.TempDir()
	old, stop := mustJoin(t, url, "n1", dir)
	put(t, old.store, "kept", nil)
	old.p.greetAs("")
	must(t, old.s.js.DeleteStream(t.Context(), old.o.streamName()))
	founder, _ := mustJoin(t, url, "n2", t.TempDir())
	for range 10 { // the new stream outgrows the old one
		put(t, founder.store, "new", nil)
	}
	if _, err := old.store.Commit(limited(t), logstore.Txn{Do: []logstore.Op{logstore.Put("lost", nil)}}); err == nil {
		t.Error("the old member has confirmed a write that the cluster ignores")
	}
	if has(old.store, "new") {
		t.Fatal("the old log has entries of the new stream")
	}
	seed.Await(t, "the old member ends", func() bool { return errors.Is(old.replicated.whyLost(), errStreamReplaced) })
	stop()
	_, _, err := tryJoin(t, url, "n1", dir)
	wantError(t, err, "keep this log")
	serveAlone(t, dir, func(s *logstore.Store) {
		if !has(s, "kept") {
			t.Error("the refused log has lost its data")
		}
	})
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

func TestAMissingSeedMayHaveBeenRemoved(t *testing.T) {
	t.Parallel()
	address := seed.FreeAddress(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	p := &Peer{o: Options{Seeds: []string{address}}}
	wantError(t, p.checkSeeds(ctx, nil), "if it was removed from the cluster, correct cluster.seeds")
}
