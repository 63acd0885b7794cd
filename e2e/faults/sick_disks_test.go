package faults

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// These tests hold the default settings to the times in docs/operate/cluster.md.

// pulse is a cluster with a publisher on each node and a producer for each partition. Each client
// has one message in flight, and waits for it as long as it takes.
type pulse struct {
	t *testing.T
	c *harness.Cluster

	elections electionCount

	mu       sync.Mutex
	sent     map[string]time.Time     // by client: when its last confirmed message was sent
	longest  map[string]time.Duration // by client: its longest wait for a confirm
	refusals []error
}

const pulsePartitions = 6

func startPulse(t *testing.T, args ...string) *pulse {
	return startPulseWith(t, []kgo.Opt{kgo.ProduceRequestTimeout(30 * time.Second)}, args...) // as in Kafka's own client
}

func startPulseWith(t *testing.T, producer []kgo.Opt, args ...string) *pulse {
	c := harness.StartCluster(t, harness.ClusterOptions{Apart: true, Args: args, Idle: true})
	p := &pulse{t: t, c: c, sent: map[string]time.Time{}, longest: map[string]time.Duration{}}
	for _, b := range c.Nodes {
		b.Echo = &p.elections
	}
	must(t, c.Start())
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, p.c.Nodes[0])), "orders", nil)
	client.CreateTopic(t, p.c.Nodes[0], "events", pulsePartitions)
	p.heal()
	var clients sync.WaitGroup
	t.Cleanup(clients.Wait)
	for _, b := range p.c.Nodes {
		clients.Go(func() { p.publish(b) })
	}
	for partition := range int32(pulsePartitions) {
		clients.Go(func() { p.produce(partition, producer) })
	}
	p.awaitConfirms(time.Now(), nil)
	return p
}

func (p *pulse) heal() {
	must(p.t, errors.Join(admin.AwaitSettled(p.c), admin.AwaitTolerance(1, p.c.Nodes...)))
}

// repeat sends messages until the test ends, or send fails.
func (p *pulse) repeat(client string, send func(context.Context) error) {
	p.repeatUntil(p.t.Context(), client, send)
}

func (p *pulse) repeatUntil(ctx context.Context, client string, send func(context.Context) error) {
	for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		began := time.Now()
		if err := send(ctx); err != nil {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.refusals = append(p.refusals, fmt.Errorf("%s, after %v: %w", client, time.Since(began), err))
			return
		}
		p.mu.Lock()
		p.sent[client], p.longest[client] = began, max(p.longest[client], time.Since(began))
		p.mu.Unlock()
	}
}

func (p *pulse) publish(b *harness.Broker) {
	for ; p.t.Context().Err() == nil; time.Sleep(100 * time.Millisecond) {
		conn, err := client.ConnectAMQP(b.AMQP)
		if err != nil {
			continue
		}
		if ch, err := conn.Channel(); err == nil && ch.Confirm(false) == nil {
			p.repeat(b.Name, func(ctx context.Context) error {
				d, err := ch.PublishWithDeferredConfirm("", "orders", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent})
				if err != nil {
					return err
				}
				if ok, err := d.WaitContext(ctx); !ok {
					return errors.Join(errors.New("the message is not confirmed"), err)
				}
				return nil
			})
		}
		conn.CloseDeadline(time.Now().Add(time.Second)) // it may be broken
	}
}

func (p *pulse) produce(partition int32, opts []kgo.Opt) {
	c, err := newClusterClient(p.c, opts...)
	if err != nil {
		p.t.Error(err)
		return
	}
	defer c.Close()
	for p.t.Context().Err() == nil {
		p.repeat(fmt.Sprint("partition ", partition), func(ctx context.Context) error {
			done := make(chan error, 1) // an idempotent producer does not give up with its context
			c.Produce(ctx, &kgo.Record{Topic: "events", Partition: partition}, func(_ *kgo.Record, err error) { done <- err })
			select {
			case err := <-done:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		})
	}
}

// awaitConfirms waits until every client, except the publisher of one node, has a confirm for a
// message that it has sent after a time.
func (p *pulse) awaitConfirms(after time.Time, except *harness.Broker) {
	must(p.t, harness.Await(3*patience, "confirms for all clients", func() error {
		p.mu.Lock()
		defer p.mu.Unlock()
		if len(p.sent) < len(p.c.Nodes)+pulsePartitions {
			return fmt.Errorf("only %d clients have begun", len(p.sent))
		}
		for client, sent := range p.sent {
			if sent.Before(after) && (except == nil || !strings.HasPrefix(client, except.Name)) {
				return fmt.Errorf("%s has none", client)
			}
		}
		return nil
	}))
}

func TestSickDiskHoldsUpTheSoundNodesForAtMost15Seconds(t *testing.T) {
	seed.Soak(t)
	t.Parallel()
	sim.Only(t, seed.Of(t))
	p := startPulse(t)
	roles := []string{"order"}
	for _, b := range p.c.Nodes { // one of them leads the cluster, and one the meta group of NATS
		roles = append(roles, b.Name)
	}
	for _, kind := range []string{"hang", "freeze"} {
		for _, role := range roles {
			w := &chaosWorld{workload: workload{t: t}, c: p.c}
			i := w.victim(role)
			began := time.Now()
			cure, err := faultKinds[kind].begin(w, i)
			must(t, err)
			defer cure()                                            // only a test that has failed needs this call
			p.awaitConfirms(began.Add(3*time.Second), p.c.Nodes[i]) // until then the node may not need its disk
			took := time.Since(began).Round(100 * time.Millisecond)
			t.Logf("%s of %s (%s): all clients of the others go on after %v", kind, p.c.Nodes[i].Name, role, took)
			if took > 15*time.Second {
				t.Error("that is too late")
			}
			must(t, cure())
			p.heal()
		}
	}
}

// sicken makes all disks sick at once.
func (p *pulse) sicken(how func(*harness.Broker) (func() error, error)) (cure func()) {
	var cures []func() error
	for _, b := range p.c.Nodes {
		cure, err := how(b)
		must(p.t, err)
		cures = append(cures, cure)
	}
	cure = func() {
		for _, cure := range cures {
			must(p.t, cure())
		}
	}
	p.t.Cleanup(cure)
	return cure
}

// expectUnharmed fails the test if a client was refused, or a node has left during f.
func (p *pulse) expectUnharmed(f func()) {
	before, err := p.c.AwaitWhole(patience)
	must(p.t, err)
	f()
	p.heal()
	after, err := p.c.AwaitWhole(patience)
	if err != nil || !maps.Equal(before, after) {
		p.t.Errorf("the epochs %v became %v (%v)", before, after, err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	must(p.t, errors.Join(p.refusals...))
}

func TestSickDisksThatAreMerelySlowTakeNoNodeOut(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	p := startPulse(t)
	p.expectUnharmed(func() {
		cure := p.sicken(func(b *harness.Broker) (func() error, error) { return b.SlowDisk(2 * time.Second) })
		for end := time.Now().Add(90 * time.Second); time.Now().Before(end); {
			began := time.Now()
			p.awaitConfirms(began, nil)
			t.Logf("all clients have a further confirm after %v", time.Since(began).Round(100*time.Millisecond))
		}
		cure()
	})
}

// The nodes share a device that stalls for longer than a node may be silent.
func TestSickDisksThatStallTogetherHoldUpNoHeartbeat(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	p := startPulse(t, "--set", "cluster.gone_after=3s")
	p.expectUnharmed(func() {
		for range 6 {
			for _, how := range []func(*harness.Broker) (func() error, error){(*harness.Broker).HangDisk, (*harness.Broker).FreezeDisk} {
				cure := p.sicken(how)
				time.Sleep(4500 * time.Millisecond)
				cure()
				p.awaitConfirms(time.Now(), nil)
			}
		}
	})
}
