package waits

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// A request that waits for no disk may fail during a fault, but its answer must never be stale.
func TestAnswersReflectWhatAnotherNodeHasConfirmed(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	c := harness.StartCluster(t, harness.ClusterOptions{Apart: true})
	_, err := c.AwaitWhole(time.Minute)
	client.Must(t, err)
	isOver, checked := false, 0
	var clients sync.WaitGroup
	for i := range 3 {
		clients.Go(func() {
			for round := 0; !isOver; round++ {
				name, nodes := fmt.Sprint("q", i, "-", round), rand.Perm(3)
				switch err := checkAnswers(c.Nodes[nodes[0]], c.Nodes[nodes[1]], name); {
				case err == nil:
					checked++
				case errors.Is(err, errStale):
					t.Errorf("%s, from %s to %s: %v", name, c.Nodes[nodes[0]].Name, c.Nodes[nodes[1]].Name, err)
				}
				time.Sleep(rand.N(300 * time.Millisecond))
			}
		})
	}
	lasts := func() { time.Sleep(500*time.Millisecond + rand.N(4*time.Second)) }
	for _, fault := range rand.Perm(6) {
		at := rand.IntN(3)
		n, other := c.Nodes[at], c.Nodes[(at+1)%3]
		n.Host().SetDisk(sim.DiskFault{Delay: 20 * time.Millisecond}) // the node lags
		lasts()
		switch fault { // a restarted node is not ready while n lags, so nothing waits for it here
		case 0:
			err = errors.Join(other.Stop(), other.Begin())
			lasts()
		case 1:
			err = errors.Join(other.Kill(), other.Begin())
			lasts()
		case 2:
			err = errors.Join(other.CutPower(), other.Begin())
			lasts()
		case 3:
			client.Must(t, n.Pause())
			lasts()
			err = n.Resume()
		case 4:
			heal := other.Host().Cut(n.Host())
			lasts()
			heal()
		case 5:
			var heal func() error
			heal, err = c.Net.Isolate(at)
			client.Must(t, err)
			lasts()
			err = heal()
		}
		client.Must(t, err)
		n.Host().SetDisk(sim.DiskFault{})
		_, err = c.AwaitWhole(2 * time.Minute)
		client.Must(t, err)
	}
	isOver = true
	clients.Wait()
	t.Log(checked, "rounds")
	if checked < 20 {
		t.Errorf("only %d rounds were completed", checked)
	}
}

// publishInTx commits one message to amq.direct, which drops it if the node misses the binding.
func publishInTx(b *harness.Broker, key string) error {
	conn, err := client.ConnectAMQP(b.AMQP)
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	return errors.Join(ch.Tx(), ch.Publish("amq.direct", key, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent}), ch.TxCommit())
}

var errStale = errors.New("the answer is stale")

// checkAnswers changes a queue and an exchange on one node, and asks another after each change.
func checkAnswers(from, to *harness.Broker, name string) error {
	var channels [2]*amqp.Channel
	for i, b := range []*harness.Broker{from, to} {
		conn, err := client.ConnectAMQP(b.AMQP)
		if err != nil {
			return err
		}
		defer conn.Close()
		if channels[i], err = conn.Channel(); err != nil {
			return err
		}
	}
	writer, reader := channels[0], channels[1]
	isMissing := func(err error) bool {
		e, is := errors.AsType[*amqp.Error](err)
		return is && e.Code == amqp.NotFound
	}
	declareExchange := func(ch *amqp.Channel) error {
		return ch.ExchangeDeclare(name, "fanout", true, false, false, false, nil)
	}
	publish := func() error {
		d, err := writer.PublishWithDeferredConfirm(name, "", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent})
		if err == nil && !d.Wait() {
			return errors.New("the message is not confirmed")
		}
		return err
	}
	holds := func(want int) error {
		q, err := reader.QueueDeclarePassive(name, true, false, false, false, nil)
		if err == nil && q.Messages != want {
			return fmt.Errorf("%w: the queue has %d messages, not %d", errStale, q.Messages, want)
		}
		return err
	}
	for i, step := range []func() error{
		func() error { return writer.Confirm(false) },
		func() error { _, err := writer.QueueDeclare(name, true, false, false, false, nil); return err },
		func() error { return holds(0) },
		func() error { return declareExchange(writer) },
		func() error { return reader.ExchangeDeclarePassive(name, "fanout", true, false, false, false, nil) },
		func() error { return writer.ExchangeDelete(name, false, false) },
		func() error { return declareExchange(reader) },
		func() error { return writer.QueueBind(name, "", name, false, nil) },
		func() error { return writer.QueueUnbind(name, "", name, nil) },
		func() error { return reader.QueueBind(name, "", name, false, nil) },
		publish,
		func() error { return holds(1) },
		func() error { return writer.QueueBind(name, name, "amq.direct", false, nil) },
		func() error { return publishInTx(to, name) },
		func() error { return holds(2) },
		func() error { _, err := writer.QueuePurge(name, false); return err },
		func() error { return holds(0) },
		publish,
		func() error {
			_, ok, err := reader.Get(name, true)
			if err == nil && !ok {
				return fmt.Errorf("%w: a get misses a confirmed message", errStale)
			}
			return err
		},
		func() error { _, err := writer.QueueDelete(name, false, false, false); return err },
	} {
		if err := step(); isMissing(err) {
			return fmt.Errorf("%w: step %d: %w", errStale, i, err)
		} else if err != nil {
			return err
		}
	}
	switch _, err := reader.QueueDeclarePassive(name, true, false, false, false, nil); {
	case err == nil:
		return fmt.Errorf("%w: a deleted queue exists", errStale)
	case !isMissing(err):
		return err
	}
	return nil
}
