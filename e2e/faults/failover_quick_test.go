package faults

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// These tests hold the default settings to the times of a failover in docs/operate/cluster.md.
const (
	afterKill    = time.Second
	afterSilence = 3 * time.Second
	afterReturn  = time.Second
	movedWithin  = 11 * time.Second // cluster.gone_after and a second
)

// impatient is a producer that soon gives up on a broker that does not answer.
var impatient = []kgo.Opt{
	kgo.ProduceRequestTimeout(100 * time.Millisecond), kgo.RequestTimeoutOverhead(100 * time.Millisecond),
	kgo.DialTimeout(200 * time.Millisecond), kgo.MetadataMinAge(50 * time.Millisecond),
}

// addOtherProtocols adds publishers of AMQP 1.0 and MQTT to a node, until stop is called.
func (p *pulse) addOtherProtocols(b *harness.Broker) (stop func()) {
	conn, session, err := client.DialAMQP10(p.t, "amqp://"+b.AMQP, &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest")})
	must(p.t, err)
	sender, err := session.NewSender(p.t.Context(), "/queues/orders", nil)
	must(p.t, err)
	device := client.ConnectPaho(p.t, b, &paho.Connect{CleanStart: true})
	ctx, cancel := context.WithCancel(p.t.Context())
	var clients sync.WaitGroup
	for name, send := range map[string]func(context.Context) error{
		b.Name + " by AMQP 1.0": func(ctx context.Context) error { return sender.Send(ctx, amqp10.NewMessage(nil), nil) },
		b.Name + " by MQTT": func(ctx context.Context) error {
			_, err := device.Publish(ctx, &paho.Publish{Topic: "state/door", QoS: 1, Retain: true, Payload: []byte("open")})
			return err
		},
	} {
		clients.Go(func() {
			p.repeatUntil(ctx, name, send)
			p.mu.Lock()
			defer p.mu.Unlock()
			delete(p.sent, name)
		})
	}
	return func() { cancel(); clients.Wait(); conn.Close() }
}

// expectPause fails the test if a client waits longer than a limit during f. The publishers on one
// node may be left out.
func (p *pulse) expectPause(what string, limit time.Duration, except *harness.Broker, f func()) {
	p.t.Helper()
	p.mu.Lock()
	clear(p.longest)
	p.mu.Unlock()
	f()
	p.awaitConfirms(time.Now(), except)
	p.mu.Lock()
	defer p.mu.Unlock()
	var longest time.Duration
	for client, wait := range p.longest {
		if except != nil && strings.HasPrefix(client, except.Name) {
			continue
		}
		if longest = max(longest, wait); wait > limit {
			p.t.Errorf("%s: %s has waited for %v, and not at most %v", what, client, wait, limit)
		}
	}
	p.t.Logf("%s: writes wait for %v", what, longest.Round(10*time.Millisecond))
}

func TestWritesGoOnSoonAfterANodeFailsAndWhenItReturns(t *testing.T) {
	t.Parallel()
	for kind, limit := range map[string]time.Duration{"kill": afterKill, "pause": afterSilence, "isolate": afterSilence} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			if kind != "kill" { // a stall in the catch-up of NATS can make a rare schedule miss these times
				seed.Soak(t)
			}
			sim.Only(t, seed.Of(t))
			p := startPulseWith(t, impatient)
			w := &chaosWorld{workload: workload{t: t}, c: p.c}
			for _, role := range []string{"order's leader", "follower"} {
				r := rolesOf(t, p.c)
				i := r.order
				if role == "follower" {
					i = r.leader // of the cluster, which another node must then take over
					if i == r.order {
						i = r.other
					}
				}
				victim, stop := p.c.Nodes[i], p.addOtherProtocols(p.c.Nodes[(i+1)%3])
				var end func() error
				p.expectPause(kind+" of the "+role, limit, victim, func() {
					var err error
					end, err = faultKinds[kind].begin(w, i)
					must(t, err)
					time.Sleep(11 * time.Second) // by then its own timers have called an election
				})
				p.expectPause("its return", afterReturn, victim, func() {
					must(t, end())
					p.heal()
				})
				stop()
			}
		})
	}
}

func TestWhatAKilledNodeHeldMovesSoon(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	c := harness.StartCluster(t, harness.ClusterOptions{})
	for _, role := range []string{"order", "leader"} {
		must(t, admin.AwaitSettled(c))
		must(t, admin.AwaitTolerance(1, c.Nodes...))
		i := (&chaosWorld{workload: workload{t: t}, c: c}).victim(role)
		victim, other := c.Nodes[i], c.Nodes[(i+1)%3]
		consume := func(b *harness.Broker) <-chan amqp.Delivery {
			deliveries, err := client.OpenChannel(t, client.DialAMQP(t, b)).Consume(role, "", false, false, false, false, nil)
			must(t, err)
			return deliveries
		}
		client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, other)), role, nil)
		client.PublishConfirmed(t, client.DialAMQP(t, other), role, "held")
		client.Arrival(t, consume(victim))
		waiting, asked := consume(other), client.Kafka(t, other)
		find := kmsg.NewPtrFindCoordinatorRequest()
		for g := range 20 {
			find.CoordinatorKeys = append(find.CoordinatorKeys, fmt.Sprint("group", g))
		}
		coordinators := func() int {
			found, err := find.RequestWith(t.Context(), asked.SeedBrokers()[0])
			must(t, err)
			ids := map[int32]bool{}
			for _, c := range found.Coordinators {
				ids[c.NodeID] = true
			}
			return len(ids)
		}
		before, began := coordinators(), time.Now()
		must(t, victim.Kill())
		d := client.Arrival(t, waiting)
		if took, after := time.Since(began), coordinators(); took > movedWithin || !d.Redelivered || before != 3 || after != 2 {
			t.Errorf("the %s is killed: after %v the message comes (redelivered: %v), and %d of %d nodes have groups",
				role, took, d.Redelivered, after, before)
		}
		must(t, victim.Start())
	}
}

// electionCount counts the lines in which nodes say that they call an election.
type electionCount struct{ atomic.Int64 }

func (c *electionCount) Write(lines []byte) (int, error) {
	c.Add(int64(strings.Count(string(lines), "calls an election")))
	return len(lines), nil
}

func TestALeaderThatIsOnlySlowCausesNoElection(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	p := startPulse(t)
	w := &chaosWorld{workload: workload{t: t}, c: p.c}
	leader := w.victim("order")
	b := p.c.Nodes[leader]
	all := func(do func(*harness.Broker) error) {
		for _, b := range p.c.Nodes {
			must(t, do(b))
		}
	}
	for _, c := range []struct {
		what  string
		begin func() (end func() error, err error)
	}{
		{"a twentieth of the processor", func() (func() error, error) { return faultKinds["starve"].begin(w, leader) }},
		{"stalls of 1.5 s", func() (func() error, error) { return w.ration(b, 1500*time.Millisecond, 300*time.Millisecond), nil }},
		{"syncs of 1 s", func() (func() error, error) { return b.SlowDisk(time.Second) }},
		{"a link of 4 Mbit/s", func() (func() error, error) { return p.c.Net.Thin(leader, 4000) }},
		{"a stall of all nodes", func() (func() error, error) {
			all((*harness.Broker).Pause)
			time.Sleep(2500 * time.Millisecond) // Raft's own timers allow 3 s
			all((*harness.Broker).Resume)
			return func() error { return nil }, nil
		}},
	} {
		p.expectUnharmed(func() {
			before := p.elections.Load()
			end, err := c.begin()
			must(t, err)
			time.Sleep(8 * time.Second)
			must(t, end())
			if calls := p.elections.Load() - before; calls > 0 || w.victim("order") != leader {
				t.Fatalf("%s: %d elections were called, and n%d leads in place of %s", c.what, calls, w.victim("order")+1, b.Name)
			}
		})
	}
}
