package e2e

import (
	"context"
	"errors"
	"testing"

	amqp10 "github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/e2e/harness"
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
	conn, session, err := dial10(t, "amqp://"+b.AMQP, &amqp10.ConnOptions{ContainerID: "shop"})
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
	publishVia(t, dialAMQP(t, n[2]), "amq.topic", "prices", nil, 1, []string{"a", "b"})
	durable.take("a")
	durable.next("b")

	must(t, n[0].Kill())
	durable = subscribe(n[1], durableLink("list"))
	durable.take("b")
	await(t, "the end of the subscription without consumers", func() error {
		return checkCommand(t, n[1], "topic show jms.client-volatile.shop.alone", 1)
	})
	publishVia(t, dialAMQP(t, n[2]), "amq.topic", "prices", nil, 1, []string{"c"})
	durable.take("c")
	pair := subscribe(n[2], volatile("pair|volatile3"))
	for _, body := range []string{"a", "b", "c"} {
		pair.take(body)
	}
}
