package e2e

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// failover is a simulated cluster in which a follower is about to fail. Its sleeps are exact.
type failover struct {
	*testing.T
	healthy, victim *harness.Broker
	nodes           []*harness.Broker
	publisher       *amqp.Connection
}

func newFailover(t *testing.T) *failover {
	sim.Overtake()() // a soak's stalls would count as failures
	c := harness.StartCluster(t, harness.ClusterOptions{Apart: true, Env: []string{"POLYLOG_CLUSTER_GONE_AFTER=10s"}})
	must(t, admin.AwaitSettled(c))
	status, err := c.Nodes[0].Status()
	must(t, err)
	leader := slices.IndexFunc(c.Nodes, func(b *harness.Broker) bool { return strings.HasPrefix(status.Order.Leader, b.Name) })
	f := &failover{t, c.Nodes[leader], c.Nodes[(leader+1)%3], c.Nodes, client.DialAMQP(t, c.Nodes[leader])}
	ch := client.OpenChannel(t, f.publisher)
	client.Declare(t, ch, "jobs", amqp.Table{"x-message-ttl": 3000})
	client.Declare(t, ch, "events", nil)
	client.Declare(t, ch, "mails", nil)
	return f
}

func (f *failover) consume(node *harness.Broker, queue string, noAck bool) <-chan amqp.Delivery {
	ds, err := client.OpenChannel(f, client.DialAMQP(f, node)).Consume(queue, "", noAck, false, false, false, nil)
	must(f.T, err)
	return ds
}

func (f *failover) publish(queue string, from, to int) {
	for n := from; n < to; n++ {
		client.PublishConfirmed(f, f.publisher, queue, fmt.Sprint(n))
	}
}

// expect checks that a consumer receives exactly a range of numbers before the node can expire.
func (f *failover) expect(ds <-chan amqp.Delivery, from, to int, inOrder bool) {
	f.Helper()
	var got, want []int
	for n := from; n < to; n++ {
		select {
		case d := <-ds:
			number, _ := strconv.Atoi(string(d.Body)) // the comparison shows a wrong body
			got, want = append(got, number), append(want, n)
		case <-time.After(3 * time.Second):
			f.Fatalf("only %v of the messages %d to %d arrive", got, from, to-1)
		}
	}
	if !inOrder {
		slices.Sort(got)
	}
	if !slices.Equal(got, want) {
		f.Errorf("got %v, want %v", got, want)
	}
}

func TestMessagesDoNotWaitForAKilledNode(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	f := newFailover(t)
	f.consume(f.victim, "events", false)
	f.consume(f.victim, "jobs", false)
	jobs, mails := f.consume(f.healthy, "jobs", false), f.consume(f.victim, "mails", true)
	time.Sleep(time.Second) // dispatch on append begins
	f.publish("mails", 0, 5)
	f.expect(mails, 0, 5, true)
	must(t, f.victim.Kill())
	f.publish("jobs", 0, 6)
	f.publish("events", 0, 5)
	events := f.consume(f.healthy, "events", false)
	f.publish("events", 5, 10)
	f.expect(events, 0, 10, true)
	f.expect(jobs, 0, 6, false)

	must(t, f.victim.Start()) // which requeues all that its last process held
	f.publish("mails", 5, 6)
	f.expect(f.consume(f.victim, "mails", true), 5, 6, true)
}

func TestAStalledNodeKeepsOnlyItsRunningJobs(t *testing.T) {
	t.Parallel()
	for name, stall := range map[string]func(*harness.Broker) (func() error, error){
		"process": func(b *harness.Broker) (func() error, error) { return b.Resume, b.Pause() },
		"disk":    (*harness.Broker).FreezeDisk,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			sim.Only(t, seed.Of(t))
			f := newFailover(t)
			stalled := f.consume(f.victim, "events", false)
			f.consume(f.victim, "jobs", false)
			time.Sleep(time.Second) // dispatch on append begins
			f.publish("events", 0, 1)
			running := client.Next(t, stalled)
			events, jobs := f.consume(f.healthy, "events", false), f.consume(f.healthy, "jobs", false)
			time.Sleep(time.Second)
			resume, err := stall(f.victim)
			must(t, err)
			f.publish("events", 1, 7)
			f.publish("jobs", 0, 6)
			time.Sleep(4 * time.Second)
			f.expect(events, 1, 7, false)
			f.expect(jobs, 0, 6, false)
			must(t, resume())
			must(t, running.Ack(false))
			select {
			case d := <-stalled:
				t.Errorf("the stalled worker gets %q too", d.Body)
			case d := <-events:
				t.Errorf("%q is repeated", d.Body)
			case <-time.After(4 * time.Second):
			}
			f.publish("events", 7, 11)
			client.Next(t, stalled) // the worker gets its share again
		})
	}
}

// The node still receives and delivers, but its heartbeats do not arrive. Its jobs are repeated, so
// its workers must not be told that their acks have taken effect.
func TestAnAckAfterARevocationIsNotConfirmed(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	f := newFailover(t)
	first := f.consume(f.victim, "events", false)
	login := &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest")}
	_, session, err := client.DialAMQP10(t, "amqp://"+f.victim.AMQP, login)
	must(t, err)
	link, err := session.NewReceiver(t.Context(), "/queues/mails", &amqp10.ReceiverOptions{SettlementMode: amqp10.ReceiverSettleModeSecond.Ptr()})
	must(t, err)
	// The next sweep marks the queue of an AMQP 1.0 receiver, which interrupts dispatch on append for 300 ms.
	time.Sleep(3 * time.Second)
	var heals []func()
	for _, other := range f.nodes {
		if other != f.victim {
			heals = append(heals, f.victim.Host().Cut(other.Host()))
		}
	}
	f.publish("events", 0, 1)
	f.publish("mails", 0, 1)
	event := client.Next(t, first)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	mail, err := link.Receive(ctx, nil)
	must(t, err)
	for _, queue := range []string{"events", "mails"} {
		if !client.Next(t, f.consume(f.healthy, queue, false)).Redelivered {
			t.Errorf("the repeated message of %s is not flagged", queue)
		}
	}
	for _, heal := range heals {
		heal()
	}
	await(t, "the node writes again", func() error { return admin.Writes(f.victim) })
	must(t, event.Ack(false))
	if event.Acknowledger.(*amqp.Channel).Qos(1, 0, false) == nil {
		t.Error("AMQP 0-9-1 confirms the ack")
	}
	if link.AcceptMessage(t.Context(), mail) == nil {
		t.Error("AMQP 1.0 confirms the ack")
	}
}
