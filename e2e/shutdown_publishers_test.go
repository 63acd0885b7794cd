package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/record"
	mqtt "github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

// deafSocket lets a client library ignore the broker, as a single-threaded publisher does.
type deafSocket struct {
	net.Conn
	isDeaf   atomic.Bool
	writable context.Context // ends with the first failed write
	fail     func()
}

func (s *deafSocket) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	if s.isDeaf.Load() {
		<-s.writable.Done()
		return 0, io.EOF
	}
	return n, err
}

func (s *deafSocket) Write(p []byte) (int, error) {
	n, err := s.Conn.Write(p)
	if err != nil {
		s.fail()
	}
	return n, err
}

// carelessPublishers log in, and return a function that sends one unconfirmed message to the queue
// "jobs". The socket reports their write errors.
var carelessPublishers = map[string]struct {
	address func(*harness.Broker) string
	open    func(*testing.T, net.Conn) (publish func())
}{
	"AMQP 0-9-1": {func(b *harness.Broker) string { return b.AMQP }, func(t *testing.T, s net.Conn) func() {
		conn, err := amqp.Open(s, amqp.Config{SASL: []amqp.Authentication{&amqp.PlainAuth{Username: "guest", Password: "guest"}}, Vhost: "/"})
		must(t, err)
		ch := client.OpenChannel(t, conn)
		return func() { ch.Publish("", "jobs", false, false, amqp.Publishing{Body: []byte("x")}) }
	}},
	"AMQP 1.0": {func(b *harness.Broker) string { return b.AMQP }, func(t *testing.T, s net.Conn) func() {
		conn, err := amqp10.NewConn(t.Context(), s, &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest")})
		must(t, err)
		session, err := conn.NewSession(t.Context(), nil)
		must(t, err)
		sender, err := session.NewSender(t.Context(), "/queues/jobs", &amqp10.SenderOptions{SettlementMode: amqp10.SenderSettleModeSettled.Ptr()})
		must(t, err)
		return func() { sender.Send(t.Context(), amqp10.NewMessage([]byte("x")), nil) }
	}},
	"STOMP": {func(b *harness.Broker) string { return b.STOMP }, func(t *testing.T, s net.Conn) func() {
		c, err := client.OpenSTOMP(s, client.Guest...)
		must(t, err)
		return func() { c.Write("SEND", "x", "destination:/amq/queue/jobs") }
	}},
	"MQTT": {func(b *harness.Broker) string { return b.MQTT }, func(t *testing.T, s net.Conn) func() {
		s.Write((&mqtt.Connect{ClientID: []byte("meter")}).Append(nil, mqtt.V311))
		_, err := io.ReadFull(s, make([]byte, 4))
		must(t, err)
		return func() {
			s.Write((&mqtt.Publish{Topic: []byte("meters/1"), Payload: make([]byte, 300)}).Append(nil, mqtt.V311))
		}
	}},
	"Kafka": {func(b *harness.Broker) string { return b.Kafka }, func(t *testing.T, s net.Conn) func() {
		batch := record.NewBuilder()
		batch.Append(time.Now().UnixMilli(), nil, []byte("x"), nil)
		records, err := batch.AppendTo(nil)
		must(t, err)
		request := &kmsg.ProduceRequest{Version: 3, Topics: []kmsg.ProduceRequestTopic{
			{Topic: "jobs", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: records}}},
		}}
		return func() { s.Write(new(kmsg.RequestFormatter).AppendRequest(nil, request, 1)) }
	}},
}

func TestClosingConnectionStoresPublishesOrClosesItsSocket(t *testing.T) {
	t.Parallel()
	const (
		pause = 40 * time.Millisecond
		// lostMax covers the cutoff's grace, and the write after it that reaches a closed socket.
		lostMax = 3
	)
	for protocol, p := range carelessPublishers {
		for _, cause := range []string{"shutdown", "operator"} {
			t.Run(protocol+"/"+cause, func(t *testing.T) {
				t.Parallel()
				sim.Only(t, 1)
				b := harness.Start(t, harness.Options{Alone: true, STOMP: true})
				conn := client.DialAMQP(t, b)
				ch := client.OpenChannel(t, conn)
				client.Declare(t, ch, "jobs", nil)
				must(t, ch.QueueBind("jobs", "meters.*", "amq.topic", false, nil))
				must(t, conn.Close())
				raw, err := net.Dial("tcp", p.address(b))
				must(t, err)
				defer raw.Close()
				s := &deafSocket{Conn: raw}
				s.writable, s.fail = context.WithCancel(t.Context())
				publish, sent := p.open(t, s), 0
				s.isDeaf.Store(true)
				var publishing sync.WaitGroup
				publishing.Go(func() {
					for publish(); s.writable.Err() == nil && sent < 1000; publish() {
						sent++
						time.Sleep(pause)
					}
				})
				time.Sleep(10 * pause)
				if cause == "shutdown" {
					must(t, b.Stop())
					publishing.Wait()
					must(t, b.Start())
				} else {
					closeByAPI(t, b, fmt.Sprint(raw.LocalAddr()))
					publishing.Wait()
				}
				if stored := client.Ready(t, client.OpenChannel(t, client.DialAMQP(t, b)), "jobs"); stored < 10 || sent-stored > lostMax {
					t.Errorf("%d messages were written without an error, and %d are stored", sent, stored)
				}
			})
		}
	}
}
