package cluster

import (
	"context"
	"errors"
	"os"
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// Without a majority nobody answers the request to remove a server, and Close waits for the
// goroutine that asks.
func TestStoppingNodeDoesNotWaitForTheRemovalOfAServer(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	o := newTrio(t).nodes[0].options()
	o.Logger = seed.Logger(func(string, ...any) {})
	p, err := Start(o)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	n := &Node{o: &p.o, p: p}
	n.ctx, n.stop = context.WithCancel(t.Context())
	n.stop()
	if err := p.removeVoter(n.ctx, natsd.VoterOf("n2-lost")); !errors.Is(err, context.Canceled) {
		t.Errorf("the removal ended with %v, want %v", err, context.Canceled)
	}
}

func TestOnlyAVoterWithoutMemberAndProcessIsDead(t *testing.T) {
	voters := []natsd.VoterID{natsd.VoterOf("lost"), natsd.VoterOf("offline"), natsd.VoterOf("joining"), natsd.VoterOf("lost")}
	got := deadVoters(voters, []Member{{Server: "offline"}}, map[natsd.VoterID]bool{natsd.VoterOf("joining"): true})
	if want := voters[:1]; !slices.Equal(got, want) {
		t.Errorf("dead are %v, want %v", got, want)
	}
}

// After all nodes have restarted, no server knows the name of the one whose disk was lost.
func TestAVoterWhoseNameNobodyKnowsIsRemoved(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	for _, m := range c.nodes {
		if got, want := natsd.VoterOf(m.p.b.name), natsd.VoterID(m.p.b.srv.Node()); got != want {
			t.Fatalf("the id of %s is %s, NATS says %s", m.p.b.name, got, want)
		}
		m.stop()
	}
	if err := os.RemoveAll(c.nodes[2].dir); err != nil {
		t.Fatal(err)
	}
	c.start()
	c.awaitOwnVoters()
}

// awaitOwnVoters waits until the three running servers, and no others, vote in both groups.
func (c *trio) awaitOwnVoters() {
	c.t.Helper()
	p := c.nodes[0].p
	c.await("only the nodes' servers vote", func() bool {
		voters := p.b.voters()
		followers, err := p.streamFollowers(c.t.Context())
		whole := err == nil && len(voters) == 3 && len(followers) == 2
		for _, m := range c.nodes {
			own := natsd.VoterOf(m.p.b.name)
			delete(voters, own)
			followers = slices.DeleteFunc(followers, func(id natsd.VoterID) bool { return id == own })
		}
		return whole && len(voters)+len(followers) == 0
	})
}
