package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// These are the limits for how long writing may stand still. The tests add failoverSlack and what
// the machine itself stood still (stalls); TestFailoverTimes measures the usual times.
const (
	failoverOther = 1 * time.Second // another node than those that lead has died, or one that leads was stopped in order
	// failoverLead is for the death of a node that leads. It allows for two elections, because the
	// first may end in a draw.
	failoverLead = 20 * time.Second
	// refusalLimit is how long a minority may take to say no. It notices the loss of the others
	// after 2 s. If it did not, it would say no only because its writes have not come into the
	// order for 12 s.
	refusalLimit  = 6 * time.Second
	failoverSlack = 2 * time.Second
)

// roles are the indexes of the nodes that lead: the cluster, and the order. other leads neither, if
// there is such a node.
type roles struct{ leader, order, other int }

func rolesOf(t testing.TB, c *harness.Cluster) (r roles) {
	t.Helper()
	await(t, "the roles of all nodes", func() error {
		s, err := c.Nodes[0].Status()
		if err != nil {
			return err
		}
		r = roles{-1, -1, -1}
		for i, b := range c.Nodes {
			if b.Name == s.Leader {
				r.leader = i
			}
			if strings.HasPrefix(s.Order.Leader, b.Name+"-") {
				r.order = i
			}
		}
		if r.leader < 0 || r.order < 0 {
			return fmt.Errorf("the leader is '%s', that of the order '%s'", s.Leader, s.Order.Leader)
		}
		for i := range c.Nodes {
			if i != r.leader && i != r.order {
				r.other = i
			}
		}
		return nil
	})
	return r
}

// confirming publishes one message after another to a node until one is confirmed, and returns how
// long that took. Connections that break are made anew.
func confirming(b *harness.Broker, queue string) (time.Duration, error) {
	began := time.Now()
	err := harness.Await(2*patience, "a confirm from "+b.Name, func() error {
		conn, err := client.ConnectAMQP(b.AMQP)
		if err != nil {
			return err
		}
		defer conn.CloseDeadline(time.Now().Add(time.Second)) // what was wanted has come
		ch, err := conn.Channel()
		if err != nil {
			return err
		}
		if err := ch.Confirm(false); err != nil {
			return err
		}
		for {
			ok, err := publishOnce(ch, queue)
			if err != nil || ok {
				return err
			}
			if time.Since(began) > 2*patience {
				return errors.New("all were refused")
			}
		}
	})
	return time.Since(began), err
}

// publishOnce publishes a message and returns whether it was confirmed; an error if there was no
// answer.
func publishOnce(ch *amqp.Channel, queue string) (bool, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	d, err := ch.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte("x")})
	if err != nil {
		return false, err
	}
	return d.WaitContext(ctx)
}

// TestWritingGoesOnWhenANodeEnds has nodes die and stop, and measures on each of the others how
// long a publisher with an open connection is without a confirm.
func TestWritingGoesOnWhenANodeEnds(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{})
	must(t, admin.AwaitSettled(c))
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, c.Nodes[0])), "orders", nil)
	must(t, c.AwaitEqual(patience))
	machine := watchStalls(t)
	for _, step := range []struct {
		what  string
		whom  func(roles) int
		end   func(*harness.Broker) error
		limit time.Duration
	}{
		{"another node is killed", func(r roles) int { return r.other }, (*harness.Broker).Kill, failoverOther},
		{"the leader is stopped", func(r roles) int { return r.leader }, (*harness.Broker).Stop, failoverOther},
		{"the order's leader is stopped", func(r roles) int { return r.order }, (*harness.Broker).Stop, failoverOther},
		{"the leader is killed", func(r roles) int { return r.leader }, (*harness.Broker).Kill, failoverLead},
		{"the order's leader is killed", func(r roles) int { return r.order }, (*harness.Broker).Kill, failoverLead},
	} {
		r := rolesOf(t, c)
		ends := step.whom(r)
		if ends < 0 {
			ends = (max(r.leader, r.order) + 1) % len(c.Nodes)
		}
		if ends == r.order && step.limit == failoverOther && strings.Contains(step.what, "killed") {
			t.Fatalf("roles %+v leave no other node", r)
		}
		measured := gapsAfter(t, c, ends, func() {
			machine.allowance() // what was before does not count
			must(t, step.end(c.Nodes[ends]))
		})
		allowed := machine.allowance()
		for _, g := range measured {
			t.Logf("%s (%s; leader %s, order %s): %s was without a confirm for %v, and served a new client after %v; the machine may add %v", step.what, c.Nodes[ends].Name,
				c.Nodes[r.leader].Name, c.Nodes[r.order].Name, g.node, g.longest.Round(time.Millisecond), g.served.Round(time.Millisecond), allowed.Round(time.Millisecond))
			if longest := max(g.longest, g.served); g.err != nil || longest > step.limit+failoverSlack+allowed {
				t.Errorf("%s: %s: %v without a confirm; at most %v is promised (%v)", step.what, g.node, longest, step.limit, g.err)
			}
		}
		must(t, c.Nodes[ends].Start())
		must(t, admin.AwaitSettled(c))
	}
	must(t, c.AwaitEqual(patience))
}

// gapsAfter publishes to the queue orders on all nodes but one, calls fail, and returns the gaps.
func gapsAfter(t *testing.T, c *harness.Cluster, lost int, fail func()) []gap {
	survivors := slices.Delete(slices.Clone(c.Nodes), lost, lost+1)
	gaps, stop, begun := make(chan gap, len(survivors)), make(chan struct{}), make(chan error, len(survivors))
	for _, b := range survivors {
		go func() { gaps <- longestGap(b, "orders", begun, stop) }()
	}
	for range survivors {
		must(t, <-begun)
	}
	fail()
	served := map[string]time.Duration{}
	for _, b := range survivors {
		var err error
		if served[b.Name], err = confirming(b, "orders"); err != nil {
			t.Error(err)
		}
	}
	close(stop)
	var measured []gap
	for range survivors {
		g := <-gaps
		g.served = served[g.node]
		measured = append(measured, g)
	}
	return measured
}

// gap is for how long a publisher was without a confirm at the most.
type gap struct {
	node    string
	longest time.Duration
	served  time.Duration // how long a new client waited for its first confirm
	err     error
}

// longestGap publishes over one connection until stop is closed and a confirm has come after it.
func longestGap(b *harness.Broker, queue string, begun chan<- error, stop <-chan struct{}) (g gap) {
	g.node = b.Name
	conn, err := client.ConnectAMQP(b.AMQP)
	if err != nil {
		begun <- err
		return g
	}
	defer conn.CloseDeadline(time.Now().Add(time.Second)) // it may be broken
	ch, err := conn.Channel()
	if err == nil {
		err = ch.Confirm(false)
	}
	last := time.Now()
	for first := true; err == nil; {
		var ok bool
		if ok, err = publishOnce(ch, queue); ok {
			g.longest = max(g.longest, time.Since(last))
			last = time.Now()
			if first {
				first, g.longest = false, 0
				begun <- nil
			}
			select {
			case <-stop:
				return g
			case <-time.After(5 * time.Millisecond):
			}
		}
		if err == nil && conn.IsClosed() {
			err = errors.New("the connection was closed")
		}
	}
	g.err, g.longest = err, max(g.longest, time.Since(last))
	select {
	case begun <- err:
	default:
	}
	return g
}

// TestAMinorityRefusesAndCatchesUp cuts one node off, and then lets it alone by killing both
// others: it refuses what is published and produced, soon and truly, still reads, and catches up by
// itself afterwards.
func TestAMinorityRefusesAndCatchesUp(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{Apart: true})
	must(t, admin.AwaitSettled(c))
	alone := c.Nodes[2]
	client.CreateTopic(t, c.Nodes[0], "events", 1)
	client.Produce(t, client.Kafka(t, c.Nodes[0]), client.Record("events", 0, "old"))
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, c.Nodes[0])), "orders", nil)
	client.PublishConfirmed(t, client.DialAMQP(t, c.Nodes[0]), "orders", "old")
	must(t, c.AwaitEqual(patience))
	machine := watchStalls(t)

	refuses := func(t *testing.T, cut func(), heal func()) {
		conn := client.DialAMQP(t, alone)
		ch := client.OpenChannel(t, conn)
		must(t, ch.Confirm(false))
		producer := client.Kafka(t, alone, kgo.RecordRetries(0), kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.AllISRAcks()))
		client.Produce(t, producer, client.Record("events", 0, "before"))
		cut()
		machine.allowance() // what was before does not count
		began := time.Now()
		ok, err := publishOnce(ch, "orders")
		took := time.Since(began)
		t.Logf("the first publish was answered after %v: confirmed %v (%v)", took.Round(time.Millisecond), ok, err)
		if ok || err != nil || took > refusalLimit+failoverSlack+machine.allowance() || conn.IsClosed() {
			t.Errorf("a publish in a minority was answered after %v: confirmed %v, %v, connection closed %v; it should be refused within %v", took, ok, err, conn.IsClosed(), refusalLimit)
		}
		began = time.Now()
		ok, err = publishOnce(ch, "orders")
		if took := time.Since(began); ok || err != nil || took > time.Second+machine.allowance() {
			t.Errorf("the next publish was answered after %v: confirmed %v, %v; it should be refused at once", took, ok, err)
		}
		err = producer.ProduceSync(t.Context(), client.Record("events", 0, "never")).FirstErr()
		var code *kerr.Error
		if !errors.As(err, &code) || !code.Retriable {
			t.Errorf("producing in a minority gave %v; it should be an error that is tried again after", err)
		}
		t.Logf("producing gives %v", err)
		// Where the end is, a minority does not say, but what is there it gives.
		reader := client.Kafka(t, alone, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"events": {0: kgo.NewOffset().At(0)}}))
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		if rs := reader.PollRecords(ctx, 1).Records(); len(rs) != 1 || string(rs[0].Value) != "old" {
			t.Errorf("reading in a minority gave %v (%v)", rs, ctx.Err())
		}
		if alone.Ready() == nil {
			t.Error("the node says that it is ready")
		}
		began = time.Now()
		heal()
		must(t, admin.AwaitSettled(c))
		t.Logf("all was well again after %v", time.Since(began).Round(time.Millisecond))
		must(t, c.AwaitEqual(patience))
		if _, err := confirming(alone, "orders"); err != nil {
			t.Error(err)
		}
	}
	t.Run("CutOff", func(t *testing.T) {
		seed.Needs(t, "the right to make networks", c.Alone)
		var mend func() error
		refuses(t, func() {
			var err error
			mend, err = c.Net.Isolate(2)
			must(t, err)
		}, func() {
			if took, err := confirming(c.Nodes[0], "orders"); err != nil || took > failoverLead+failoverSlack+machine.allowance() {
				t.Errorf("the majority does not go on: a publish took %v (%v)", took, err)
			}
			must(t, mend())
		})
	})
	t.Run("LeftAlone", func(t *testing.T) {
		refuses(t, func() {
			must(t, errors.Join(c.Nodes[0].Kill(), c.Nodes[1].Kill()))
		}, func() {
			must(t, c.Start())
		})
	})
}

func TestMinorityStopsWithoutWaitingForItsRequeues(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{Args: []string{"--set", "shutdown.timeout=10m"}})
	conn := client.DialAMQP(t, c.Nodes[0])
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "q", nil)
	client.PublishConfirmed(t, conn, "q", "held")
	client.Get(t, ch, "q")
	must(t, c.Nodes[1].Kill())
	must(t, c.Nodes[2].Kill())
	go ch.Close() // its requeue is proposed before the node has missed the others
	must(t, c.Nodes[0].Stop())
}
