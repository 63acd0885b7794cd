package faults

import (
	"crypto/rand"
	"maps"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// startPulseApart also returns the node that leads the order.
func startPulseApart(t *testing.T, args ...string) (p *pulse, first int) {
	p = startPulse(t, args...)
	return p, (&chaosWorld{workload: workload{t: t}, c: p.c}).victim("order")
}

func TestSickLinkThatIsCutTakesNoNodeOut(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	const goneAfter = 5 * time.Second
	p, first := startPulseApart(t, "--set", "cluster.gone_after="+goneAfter.String())
	p.expectUnharmed(func() {
		mend, err := p.c.Net.Sever((first+1)%3, (first+2)%3)
		must(t, err)
		p.awaitConfirms(time.Now().Add(4*goneAfter), nil)
		must(t, mend())
	})
}

// After an outage of the network, the leader hears one node before the other.
func TestSickLinksThatReturnOneByOneTakeNoNodeOut(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	const goneAfter = 10 * time.Second
	c := harness.StartCluster(t, harness.ClusterOptions{Apart: true})
	before, err := c.AwaitWhole(patience)
	must(t, err)
	leader := rolesOf(t, c).leader
	mendFirst, err := c.Net.Sever(leader, (leader+1)%3)
	must(t, err)
	mendRest, err := c.Net.Isolate((leader + 2) % 3)
	must(t, err)
	time.Sleep(2 * goneAfter)
	must(t, mendFirst())
	time.Sleep(goneAfter / 2)
	must(t, mendRest())
	time.Sleep(goneAfter)
	if after, err := c.AwaitWhole(patience); err != nil || !maps.Equal(before, after) {
		t.Errorf("the epochs %v became %v (%v)", before, after, err)
	}
}

// The time for which a node has been absent adds up between the moments without a majority.
func TestSickLinkThatComesAndGoesKeepsNoLostNodeIn(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	c := harness.StartCluster(t, harness.ClusterOptions{Apart: true, Args: []string{"--set", "cluster.gone_after=30s"}})
	leader := rolesOf(t, c).leader
	lost := c.Nodes[(leader+2)%3]
	must(t, lost.CutPower())
	for range 4 {
		mend, err := c.Net.Sever(leader, (leader+1)%3)
		must(t, err)
		time.Sleep(3 * time.Second)
		must(t, mend())
		time.Sleep(12 * time.Second)
	}
	s, err := c.Nodes[leader].Status()
	must(t, err)
	for _, m := range s.Members {
		if m.Live == (m.Name == lost.Name) {
			t.Errorf("%s is live: %v", m.Name, m.Live)
		}
	}
}

// Raft alone would need one or more elections, each after 4 to 9 s.
func TestSickLinkOfTheOrdersLeaderHoldsUpWritesForAtMost3Seconds(t *testing.T) {
	seed.Soak(t)
	t.Parallel()
	sim.Only(t, seed.Of(t))
	p, _ := startPulseApart(t)
	for round := range 4 {
		p.expectUnharmed(func() {
			first := (&chaosWorld{workload: workload{t: t}, c: p.c}).victim("order")
			began := time.Now()
			mend, err := p.c.Net.Sever(first, (first+1+round%2)%3)
			must(t, err)
			p.awaitConfirms(began.Add(time.Second), nil)
			took := time.Since(began).Round(100 * time.Millisecond)
			t.Logf("all clients go on after %v", took)
			if took > afterSilence {
				t.Error("that is too late")
			}
			p.awaitConfirms(began.Add(15*time.Second), nil)
			must(t, mend())
		})
	}
}

func TestSickLinkThatIsFullRefusesNoWrite(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	p, first := startPulseApart(t)
	body := make([]byte, 500_000)
	rand.Read(body) // what compresses would not fill the link
	for _, thin := range []int{first, (first + 1) % 3} {
		p.expectUnharmed(func() {
			ch := client.OpenChannel(t, client.DialAMQP(t, p.c.Nodes[first]))
			must(t, ch.Confirm(false))
			mend, err := p.c.Net.Thin(thin, 10_000)
			must(t, err)
			var confirms []*amqp.DeferredConfirmation
			for range 24 {
				d, err := ch.PublishWithDeferredConfirm("", "orders", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body})
				must(t, err)
				confirms = append(confirms, d)
			}
			for i, d := range confirms {
				if !d.Wait() {
					t.Fatalf("message %d is refused", i)
				}
			}
			must(t, mend())
		})
	}
}
