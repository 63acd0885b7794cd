package imports_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// side is a broker's addresses.
type side struct {
	t          *testing.T
	amqp, http string
}

func startPolylog(t *testing.T) side {
	b := harness.Start(t, harness.Options{Alone: true})
	return side{t, b.AMQP, b.HTTP}
}

func startRabbitMQ(t *testing.T, config ...string) (*harness.Peer, side) {
	port, err := harness.FreePort()
	must(t, err)
	peer, err := harness.LaunchRabbitMQ(append(config, "management.tcp.ip = 127.0.0.1", fmt.Sprint("management.tcp.port = ", port))...)
	must(t, err)
	t.Cleanup(func() { must(t, peer.Close()) })
	return peer, side{t, peer.Address, fmt.Sprint("127.0.0.1:", port)}
}

// channel returns a channel with confirms, on a connection that leave ends.
func (s side) channel() (ch *amqp.Channel, leave func()) {
	c, err := amqp.Dial("amqp://guest:guest@" + s.amqp)
	must(s.t, err)
	leave = func() { c.Close() } // it may be closed already
	s.t.Cleanup(leave)
	ch, err = c.Channel()
	must(s.t, err)
	must(s.t, ch.Confirm(false))
	return ch, leave
}

func (s side) do(use func(*amqp.Channel) error) error {
	ch, leave := s.channel()
	defer leave()
	return use(ch)
}

func (s side) declare(queue string, arguments amqp.Table, keys ...string) {
	must(s.t, s.do(func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare(queue, true, false, false, false, arguments)
		for _, key := range keys {
			must(s.t, ch.QueueBind(queue, key, "amq.topic", false, nil))
		}
		return err
	}))
}

func (s side) delete(queue string) {
	must(s.t, s.do(func(ch *amqp.Channel) error {
		_, err := ch.QueueDelete(queue, false, false, false)
		return err
	}))
}

// ready returns -1 for a queue that does not exist.
func (s side) ready(queue string) int {
	ch, leave := s.channel()
	defer leave()
	q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
	if err != nil {
		return -1
	}
	return q.Messages
}

func (s side) awaitReady(queue string, want int) {
	s.t.Helper()
	awaitLong(s.t, "the queue "+queue, func() error {
		if n := s.ready(queue); n != want {
			return fmt.Errorf("it has %d messages, not %d", n, want)
		}
		return nil
	})
}

func (s side) publish(exchange, key string, bodies ...string) {
	must(s.t, s.do(func(ch *amqp.Channel) error {
		for _, body := range bodies {
			confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, amqp.Publishing{DeliveryMode: 2, Body: []byte(body)})
			if err != nil || !confirm.Wait() {
				return fmt.Errorf("%s is not confirmed: %v", body, err)
			}
		}
		return nil
	}))
}

func (s side) consume(queue string) (deliveries <-chan amqp.Delivery, leave func()) {
	ch, leave := s.channel()
	deliveries, err := ch.Consume(queue, "", true, false, false, false, nil)
	must(s.t, err)
	return deliveries, leave
}

func next(t *testing.T, deliveries <-chan amqp.Delivery, body string) amqp.Delivery {
	t.Helper()
	select {
	case d := <-deliveries:
		if string(d.Body) != body {
			t.Fatalf("%q has come in place of %q", d.Body, body)
		}
		return d
	case <-time.After(longPatience):
		t.Fatalf("%q has not come", body)
		return amqp.Delivery{}
	}
}

// run runs a command against the side's API.
func (s side) run(args ...string) (output string, status int) {
	output, status, err := harness.Command{Args: append(args, "-http", s.http)}.Run(s.t.Context())
	must(s.t, err)
	return strings.Join(strings.Fields(output), " "), status
}

func (s side) awaitStatus(words string) {
	s.t.Helper()
	awaitLong(s.t, "the status "+words, func() error {
		if output, _ := s.run("import", "status"); !strings.Contains(output, words) {
			return fmt.Errorf("it is %s", output)
		}
		return nil
	})
}

// startJoiner starts a copy of the command.
func startJoiner(here, there side, flags ...string) *command {
	return startCommand(here.t, "import rabbitmq "+there.http+" -follow -both -http "+here.http+" "+strings.Join(flags, " "))
}
