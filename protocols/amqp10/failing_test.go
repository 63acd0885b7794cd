package amqp10

import (
	"testing"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// passes checks that the message "good" comes once "bad" has failed so many times. The subscriber
// must issue its own credit.
func (s subscriber) passes(failures int) {
	s.t.Helper()
	for range failures {
		s.check(s.IssueCredit(1))
		s.check(s.ModifyMessage(s.ctx, s.expectBody(s.Receiver, "bad"), &amqp.ModifyMessageOptions{DeliveryFailed: true}))
	}
	s.check(s.IssueCredit(1))
	s.takes("good")
}

func oneByOne(o amqp.ReceiverOptions) amqp.ReceiverOptions {
	o.Credit, o.SettlementMode = -1, amqp.ReceiverSettleModeSecond.Ptr()
	return o
}

func TestAFailingMessageLetsTheOthersPassInEveryQueueOfALink(t *testing.T) {
	t.Parallel()
	for _, o := range []amqp.ReceiverOptions{{}, fleetingly("s"), fleetingly("s", "shared"), durably("s")} {
		b := startBroker(t)
		s, l := b.jmsClient("a").subscribe("x", oneByOne(o)), b.sender(b.session(), "")
		b.relay(l, "x", "bad", nil)
		b.relay(l, "x", "good", nil)
		if s.passes(10); b.queues.Stats().Delayed != 1 {
			t.Errorf("%+v: the failing message does not wait", o)
		}
	}
}

func TestAFailingMessageLetsTheOthersPassWhoeverHasUsedTheNameBefore(t *testing.T) {
	t.Parallel()
	for _, by := range usersOfNames {
		b := startBroker(t)
		b.useName("x", by)
		l := b.sender(b.session(), "x")
		b.relay(l, "x", "bad", nil)
		b.relay(l, "x", "good", nil)
		b.jmsClient("a").subscribe("x", oneByOne(amqp.ReceiverOptions{SourceCapabilities: []string{"queue"}})).passes(10)
	}
}

func TestAPolicyGivesASubscriptionADeliveryLimit(t *testing.T) {
	t.Parallel()
	for _, o := range []amqp.ReceiverOptions{durably("s"), fleetingly("s")} {
		b := startBroker(t)
		b.declare("dead", nil)
		b.bind("amq.fanout", "", "dead")
		c := b.jmsClient("a")
		s := c.subscribe("x", oneByOne(o))
		var keys message.TableBuilder
		keys.Int64("delivery-limit", 2)
		keys.Text("dead-letter-exchange", "amq.fanout")
		definition, err := keys.Table()
		b.check(err)
		_, err = b.router.Policies().Put(b.ctx, policy.Policy{Vhost: "/", Name: "p", Pattern: `^(amq\.gen-)?jms\.`, ApplyTo: "queues", Definition: definition})
		b.check(err)
		c.publish("x", "bad", "good")
		s.passes(3)
		b.ready("dead", 1)
	}
}

func TestAnAnswerToAVanishedTemporaryQueueCommits(t *testing.T) {
	t.Parallel()
	const toCaller, name = 3, "amq.gen-caller"
	for _, address := range []string{"", name, queueAddress(name)} {
		for _, before := range []string{"attach", "send", "commit"} {
			w := startWorker(t, nil)
			_, err := w.queues.Declare(w.ctx, queue.Declaration{Namespace: "/", Name: name, Exclusive: true, ServerNamed: true, Owner: "caller"})
			w.check(err)
			reach := func(step string) {
				if step == before {
					w.check(w.queues.OwnerGone(w.ctx, "caller"))
				}
			}
			id := w.work()
			reach("attach")
			w.attachSender(toCaller, targetAt(address))
			reach("send")
			w.transfer(wire.Transfer{Handle: toCaller, State: wire.State{TxnID: id}}, w.sentTo(queueAddress(name), nil))
			sent := expect[*wire.Disposition](w.peer).State
			reach("commit")
			if commit := w.discharge(id, false); sent.Kind != wire.Accepted || commit.Kind != wire.Accepted {
				t.Fatalf("%q, gone before the %s: %+v, then %+v", address, before, sent, commit.Error)
			}
			w.ready("out", 2)
			_, err = w.session().NewSender(w.ctx, queueAddress(name), nil)
			w.refused(err, wire.NotFound) // a sender without a transaction is still told
			w.sock.Close()
		}
	}
}
