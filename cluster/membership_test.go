package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// simNodes starts nodes on a stream that loses nothing.
func simNodes(t *testing.T, count int) []*simNode {
	stream := &simStream{rand: rand.New(rand.NewPCG(1, 1)), grown: make(chan struct{})}
	nodes := make([]*simNode, count)
	for i := range nodes {
		nodes[i] = &simNode{t: t, s: stream, name: fmt.Sprintf("n%d", i+1), disk: vfs.NewMem()}
		nodes[i].start()
	}
	return nodes
}

// node returns the node as one that is about to take part in the membership. The test runs those of
// its goroutines that it needs, and they end with n.stop.
func (n *simNode) node() *Node {
	m := &Node{o: n.o, replicated: n.replicated.replicatedLog, store: n.store, events: n.events, changed: make(chan struct{}, 1), over: make(chan struct{})}
	m.ctx, m.stop = context.WithCancel(context.Background())
	m.view.init(n.name)
	return m
}

// TestASlowStartRefusesNoWrites lets a node take longer to open its log than others may be silent.
// It must take writes when it has joined, and refuse them only when it then hears nobody for that
// long. The time in the test is not real, so the speed of the machine does not matter.
func TestASlowStartRefusesNoWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := simNodes(t, 3)
		for _, n := range nodes {
			defer n.stop()
		}
		slow := nodes[2]
		n := slow.node()
		defer n.stop()
		time.Sleep(2 * quietAfter) // as if the log was opened meanwhile
		if err := n.view.refresh(n.store); err != nil {
			t.Fatal(err)
		}
		n.view.begin(slow.epoch)
		if got := len(n.Members()); got != 3 {
			t.Fatalf("the node knows of %d members", got)
		}
		time.Sleep(beatEvery)
		n.updateAvailability(time.Now())
		if err := n.store.Available(); err != nil {
			t.Errorf("a node that has just joined refuses writes: %v", err)
		}
		time.Sleep(quietAfter)
		n.updateAvailability(time.Now())
		if n.store.Available() == nil {
			t.Errorf("a node that heard nobody for %v takes writes", quietAfter)
		}
	})
}

// TestPatientCommitEndsWhenItsNodeIsGone has a node declared gone while a patient transaction waits
// for its outcome. The outcome will never reach this node, and a caller that kept waiting would
// block the node's restart.
func TestPatientCommitEndsWhenItsNodeIsGone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		nodes := simNodes(t, 2)
		for _, n := range nodes {
			defer n.stop()
		}
		gone, other := nodes[0], nodes[1]
		n := gone.node()
		defer n.stop()
		go n.watch()
		gone.isCut.Store(true)
		outcome := make(chan error, 1)
		go func() {
			_, err := n.store.Commit(context.Background(), logstore.Txn{Do: []logstore.Op{logstore.Put("k", nil)}, Patient: true})
			outcome <- err
		}()
		synctest.Wait() // the transaction is on its way
		if err := other.replicated.out.control(roster.KindGone, gone.name, gone.epoch); err != nil {
			t.Fatal(err)
		}
		<-n.Over()
		select {
		case err := <-outcome:
			if !errors.As(err, new(*logstore.UnknownOutcomeError)) || !errors.Is(err, ErrGone) {
				t.Errorf("the outcome is: %v", err)
			}
		case <-time.After(time.Minute):
			t.Error("a transaction still waits after the node's part is over")
		}
	})
}

// TestReturningNodeHasTimeToBeHeard has a node come back long after it was declared gone. From its
// joining on it must have as much time as any other to be heard, or it would be declared gone once
// more at once.
func TestReturningNodeHasTimeToBeHeard(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		nodes := simNodes(t, 2)
		for _, n := range nodes {
			defer n.stop()
		}
		leader, away := nodes[0], nodes[1]
		n := leader.node()
		defer n.stop()
		n.o.GoneAfter = 10 * time.Second
		if err := n.view.refresh(n.store); err != nil {
			t.Fatal(err)
		}
		n.view.begin(leader.epoch)
		go n.follow()
		// round lets the leader check the members once, and waits until its decisions are applied.
		round := func() {
			n.lead(time.Now())
			time.Sleep(beatEvery)
			synctest.Wait()
		}
		round()
		if !n.Leads() || len(n.Live()) != 2 {
			t.Fatalf("'%s' leads, and %d nodes are live", n.Leader(), len(n.Live()))
		}
		away.stop()
		time.Sleep(n.o.GoneAfter)
		round()
		if len(n.Live()) != 1 {
			t.Fatal("a silent node is not declared gone")
		}
		time.Sleep(n.o.GoneAfter)
		away.start()
		synctest.Wait()
		round()
		if len(n.Live()) != 2 {
			t.Error("a node that has just come back is declared gone")
		}
		time.Sleep(n.o.GoneAfter)
		round()
		if len(n.Live()) != 1 {
			t.Error("a node that came back and was never heard is not declared gone")
		}
	})
}

func TestAMemberIsSilentAfterThreeHeartbeats(t *testing.T) {
	t.Parallel()
	live := func(name string) Member { return Member{Name: name, Live: true} }
	s := situation{peers: []peerState{
		{Member: live("heard"), silence: missAfter - 1},
		{Member: live("relayed"), directSilence: quietAfter},
		{Member: live("silent"), silence: missAfter},
		{Member: live("stuck"), lag: missAfter},
		{Member: live("ended"), contact: contact{ended: time.Now()}},
		{Member: Member{Name: "gone"}, silence: quietAfter},
		{Member: live("leaves"), contact: contact{beat: beat{Leaves: true}}},
		{Member: live("stranded"), contact: contact{beat: beat{Stranded: true}}},
		{Member: live("paused"), contact: contact{beat: beat{Paused: true}}},
		{Member: Member{Name: "back", Live: true, Epoch: 2}, contact: contact{beat: beat{Epoch: 1, Leaves: true}}},
	}}
	if got := s.silent(); !slices.Equal(got, []string{"silent", "stuck", "ended", "leaves", "stranded", "paused"}) {
		t.Errorf("the silent members are %v", got)
	}
}

func TestSuccessorsAreASilentMajority(t *testing.T) {
	t.Parallel()
	const goneAfter = 10 * time.Second
	for name, c := range map[string]struct {
		heard, gone string
		external    []string
		want        int
	}{
		"both others are silent":           {want: 2},
		"one is heard":                     {heard: "n2"},
		"one had gone before":              {gone: "n2"},
		"one is enough with external NATS": {gone: "n2", external: []string{"nats"}, want: 1},
		"one is heard over external NATS":  {heard: "n2", external: []string{"nats"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			nd := simNodes(t, 1)[0]
			defer nd.stop()
			n := nd.node()
			defer n.stop()
			n.o = &Options{GoneAfter: goneAfter, External: c.external}
			for _, member := range []string{"n1", "n2", "n3"} {
				n.view.members = append(n.view.members, Member{Name: member, Live: member != c.gone})
				n.view.contact(member).heard = time.Now()
			}
			n.replicated.unavailable.Store(&logstore.UnavailableError{})
			time.Sleep(quietAfter - beatEvery)
			if got := n.Successors(); len(got) > 0 {
				t.Errorf("%s: the successors are %v before they miss the node", name, got)
			}
			time.Sleep(beatEvery)
			n.view.contact(c.heard).heard, n.view.since = time.Now(), time.Now() // as after a stall
			if got := n.Successors(); len(got) != c.want {
				t.Errorf("%s: the successors are %v, want %d", name, got, c.want)
			}
			n.replicated.unavailable.Store(nil)
			if got := n.Successors(); len(got) > 0 {
				t.Errorf("%s: a node that takes writes has the successors %v", name, got)
			}
		})
	}
}
