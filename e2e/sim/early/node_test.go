package early

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/e2e/sim/polylog"
)

func TestMain(m *testing.M) { polylog.Main(m) }

// settleTime is enough simulated time for the broker to finish all work that needs no fsync.
const settleTime = 1500 * time.Millisecond

// slowDisk makes publishers commit while their earlier confirms are pending.
var slowDisk = sim.DiskFault{Delay: 4 * time.Millisecond}

// node is a broker, as one test case uses it.
type node struct {
	*testing.T
	broker *harness.Broker
	queue  string          // the case's queue, and the prefix of its other names
	target *harness.Broker // of links; its fsyncs are never held
}

func startBroker(t *testing.T, deliverEarly string, env ...string) *harness.Broker {
	args := []string{"--set", "sync.deliver_early=" + deliverEarly, "--set", "group.initial_delay=0s"}
	b := harness.Start(t, harness.Options{Alone: true, STOMP: true, Args: args, Env: env})
	b.Host().SetDisk(slowDisk)
	return b
}

func (n node) must(err error) {
	n.Helper()
	client.Must(n, err)
}

// holdSyncs first lets the pending fsyncs finish.
func (n node) holdSyncs() {
	time.Sleep(settleTime)
	n.broker.Host().SetDisk(sim.DiskFault{Hung: true})
	n.Cleanup(n.releaseSyncs)
}

func (n node) releaseSyncs() { n.broker.Host().SetDisk(slowDisk) }

// command runs polylog, with the queue's name in place of each Q.
func (n node) command(line string) error {
	args := append(strings.Fields(strings.ReplaceAll(line, "Q", n.queue)), "-http", n.broker.HTTP)
	out, status, err := harness.Command{Args: args}.Run(n.Context())
	if err == nil && status != 0 {
		return fmt.Errorf("polylog %s: %s", line, out)
	}
	return err
}

func (n node) channel() *amqp.Channel { return client.OpenChannel(n, client.DialAMQP(n, n.broker)) }

func (n node) confirmingChannel() *amqp.Channel {
	ch := n.channel()
	n.must(ch.Confirm(false))
	return ch
}

// declare creates the queue, and binds it to amq.topic with its name as the key.
func (n node) declare(args amqp.Table) {
	ch := n.channel()
	client.Declare(n, ch, n.queue, args)
	n.must(ch.QueueBind(n.queue, n.queue+".#", "amq.topic", false, nil))
}

func (n node) consume(ch *amqp.Channel, queue string) <-chan amqp.Delivery {
	n.must(ch.Qos(10, 0, false))
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	n.must(err)
	return deliveries
}

// publish waits for the confirm, if the channel is in confirm mode.
func (n node) publish(ch *amqp.Channel, m amqp.Publishing) error {
	confirm, err := ch.PublishWithDeferredConfirm("amq.topic", n.queue, false, false, m)
	if err == nil && confirm != nil && !confirm.Wait() {
		return errors.New("the message was not confirmed")
	}
	return err
}

// background runs a call that may wait for an fsync. The channel is empty until the call returns.
func background(call func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- call() }()
	return result
}
