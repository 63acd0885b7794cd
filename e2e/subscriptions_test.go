package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
)

// jmsSubscriber is a receiver of the client id "shop" that asks for a topic as Qpid JMS does.
type jmsSubscriber struct {
	*amqp10.Receiver
	t    *testing.T
	conn *amqp10.Conn
}

func durableLink(name string) amqp10.ReceiverOptions {
	return amqp10.ReceiverOptions{Name: name, SourceDurability: amqp10.DurabilityUnsettledState, SourceExpiryPolicy: amqp10.ExpiryPolicyNever}
}

func subscribeAsJMS(t *testing.T, b *harness.Broker, topic string, o amqp10.ReceiverOptions) (jmsSubscriber, error) {
	t.Helper()
	conn, session, err := client.DialAMQP10(t, "amqp://"+b.AMQP, &amqp10.ConnOptions{ContainerID: "shop"})
	must(t, err)
	o.Credit, o.SourceCapabilities = -1, append(o.SourceCapabilities, "topic")
	o.SettlementMode = amqp10.ReceiverSettleModeSecond.Ptr() // so that an accepted message is gone for good
	r, err := session.NewReceiver(t.Context(), topic, &o)
	return jmsSubscriber{r, t, conn}, err
}

// leave ends the connection, because closing the link would unsubscribe.
func (s jmsSubscriber) leave() error { return s.conn.Close() }

func (s jmsSubscriber) next(want string) *amqp10.Message {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	must(s.t, s.IssueCredit(1))
	m, err := s.Receive(ctx, nil)
	if must(s.t, err); string(m.GetData()) != want {
		s.t.Fatalf("got %q, want %q", m.GetData(), want)
	}
	return m
}

func (s jmsSubscriber) take(want string) {
	s.t.Helper()
	must(s.t, s.AcceptMessage(s.t.Context(), s.next(want)))
}

func TestSubscriptionsSurviveTheKillOfTheirNode(t *testing.T) {
	t.Parallel()
	n := harness.StartCluster(t, harness.ClusterOptions{Args: []string{"--set", "cluster.gone_after=3s"}}).Nodes
	subscribe := func(b *harness.Broker, o amqp10.ReceiverOptions) (s jmsSubscriber) {
		t.Helper()
		await(t, "the subscription "+o.Name, func() (err error) {
			if s, err = subscribeAsJMS(t, b, "prices", o); err != nil {
				s.leave() // the broker may have closed the connection
			}
			return err
		})
		return s
	}
	volatile := func(name string) amqp10.ReceiverOptions {
		return amqp10.ReceiverOptions{Name: name, SourceCapabilities: []string{"shared"}}
	}
	durable := subscribe(n[0], durableLink("list"))
	subscribe(n[0], volatile("alone|volatile1"))
	subscribe(n[0], volatile("pair|volatile1"))
	subscribe(n[1], volatile("pair|volatile2"))
	_, err := subscribeAsJMS(t, n[1], "prices", durableLink("list"))
	if e, ok := errors.AsType[*amqp10.Error](err); !ok || e.Condition != amqp10.ErrCondResourceLocked {
		t.Fatalf("a second subscriber at another node got %v", err)
	}
	publishVia(t, client.DialAMQP(t, n[2]), "amq.topic", "prices", nil, 1, []string{"a", "b"})
	durable.take("a")
	durable.next("b")

	must(t, n[0].Kill())
	durable = subscribe(n[1], durableLink("list"))
	durable.take("b")
	await(t, "the end of the subscription without consumers", func() error {
		return admin.CheckCommand(t, n[1], "topic show jms.client-volatile.shop.alone", 1)
	})
	publishVia(t, client.DialAMQP(t, n[2]), "amq.topic", "prices", nil, 1, []string{"c"})
	durable.take("c")
	pair := subscribe(n[2], volatile("pair|volatile3"))
	for _, body := range []string{"a", "b", "c"} {
		pair.take(body)
	}
}

// openWithClientID opens a connection as Qpid JMS does for a client id, which go-amqp cannot. It
// reports whether the broker has admitted the connection.
func openWithClientID(t *testing.T, b *harness.Broker, id string) (isAdmitted bool) {
	t.Helper()
	sock, err := net.Dial("tcp", b.AMQP)
	must(t, err)
	t.Cleanup(func() { sock.Close() })
	must(t, sock.SetReadDeadline(time.Now().Add(patience)))
	open := &wire.Open{ContainerID: id, MaxFrameSize: 1 << 16, Desired: []string{"sole-connection-for-container"}}
	_, err = sock.Write(wire.AppendFrame([]byte(wire.HeaderAMQP), 0, open))
	must(t, err)
	start := make([]byte, len(wire.HeaderAMQP)+wire.FrameHeaderSize)
	_, err = io.ReadFull(sock, start)
	must(t, err)
	h, err := wire.ParseFrameHeader(start[len(wire.HeaderAMQP):], open.MaxFrameSize)
	must(t, err)
	answer := make([]byte, h.Size-wire.FrameHeaderSize)
	_, err = io.ReadFull(sock, answer)
	if must(t, err); bytes.Contains(answer, []byte("amqp:connection-establishment-failed")) {
		sock.Close()
		return false
	}
	go func() { // a silent connection would lose its id
		for err := error(nil); err == nil; time.Sleep(time.Second) {
			_, err = sock.Write(wire.AppendFrame(nil, 0, nil))
		}
	}()
	return true
}

func TestAClientIDIsRefusedOnAllNodesUntilItsNodeDies(t *testing.T) {
	t.Parallel()
	n := harness.StartCluster(t, harness.ClusterOptions{}).Nodes
	var id string
	attempts := 0
	await(t, "a refusal by both other nodes", func() error { // a node that answers late has no clients
		attempts++
		id = fmt.Sprint("shop", attempts)
		if !openWithClientID(t, n[0], id) {
			return errors.New("a new id is refused") // a node may serve before it knows all members
		}
		if openWithClientID(t, n[1], id) || openWithClientID(t, n[2], id) {
			return errors.New("a second connection is admitted")
		}
		return nil
	})
	must(t, n[0].Kill())
	if !openWithClientID(t, n[1], id) {
		t.Error("the client is locked out after its node has died")
	}
}
