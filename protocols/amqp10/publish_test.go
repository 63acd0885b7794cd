package amqp10

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// outcomeFor sends a message, and returns "accepted", "released" or the condition of its rejection.
func (b *broker) outcomeFor(l *amqp.Sender, m *amqp.Message) string {
	b.t.Helper()
	publishResult, err := l.SendWithReceipt(b.ctx, m, nil)
	b.check(err)
	state, err := publishResult.Wait(b.ctx)
	b.check(err)
	switch s := state.(type) {
	case *amqp.StateAccepted:
		return "accepted"
	case *amqp.StateReleased:
		return "released"
	case *amqp.StateRejected:
		return string(s.Error.Condition)
	}
	return "another state"
}

func addressedTo(to string) *amqp.Message {
	return &amqp.Message{Value: "body", Properties: &amqp.MessageProperties{To: &to}}
}

func TestAcceptedMessagesSurviveAPowerCut(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("q", nil)
	l := b.sender(b.session(), "/queues/q")
	publishResults := make([]amqp.SendReceipt, 3*firstCredit)
	for i := range publishResults {
		var err error
		publishResults[i], err = l.SendWithReceipt(b.ctx, amqp.NewMessage([]byte("body")), nil)
		b.check(err)
	}
	for _, r := range publishResults {
		state, err := r.Wait(b.ctx)
		if _, ok := state.(*amqp.StateAccepted); !ok {
			t.Fatalf("got %v, %v", state, err)
		}
	}
	if n := b.afterPowerCut().count("q"); n != int64(len(publishResults)) {
		t.Errorf("%d of %d messages are left", n, len(publishResults))
	}
}

func TestSettledMessagesAreStoredWhenTheCloseIsAnswered(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("q", nil)
	p := b.peer()
	p.attachSender(0, targetAt("/queues/q"))
	for range 10 {
		p.transfer(wire.Transfer{Settled: true}, dataSection("body"))
	}
	p.send(&wire.Close{})
	expect[*wire.Close](p)
	p.sock.Close()
	if n := b.afterPowerCut().count("q"); n != 10 {
		t.Errorf("%d of 10 messages are left", n)
	}
}

func TestEveryFormOfAddressReachesItsQueue(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("a/b c", nil)
	b.bind("amq.direct", "k/1", "a/b c")
	b.bind("amq.fanout", "", "a/b c")
	b.bind("amq.topic", "x.*", "a/b c")
	s := b.session()
	relay, subject := b.sender(s, ""), "k/1"
	for i, address := range []string{
		"/queues/a%2Fb%20c", "/exchanges/amq.direct/k%2F1", "/exchanges/amq.fanout", "a/b c",
		"/queue/a%2Fb c", "/amq/queue/a%2Fb c", "/topic/x.y", "/exchange/amq.direct/k%2F1", "/exchange/amq.direct",
	} {
		m := addressedTo(address)
		m.Properties.Subject = &subject
		b.check(b.sender(s, address).Send(b.ctx, m, nil))
		b.check(relay.Send(b.ctx, m, nil))
		if n := b.count("a/b c"); n != int64(2*i+2) {
			t.Fatalf("after %s the queue has %d messages", address, n)
		}
	}

	asTopic, err := s.NewSender(b.ctx, "x.y", &amqp.SenderOptions{TargetCapabilities: []string{"topic"}})
	b.check(err)
	m := addressedTo("x.z")
	m.Annotations = amqp.Annotations{"x-opt-jms-dest": int8(jmsTopic)}
	b.check(errors.Join(asTopic.Send(b.ctx, m, nil), relay.Send(b.ctx, m, nil)))
	b.ready("a/b c", 20)
	m.Properties.To = new("nobody.listens")
	if got := b.outcomeFor(relay, m); got != "accepted" {
		t.Errorf("a message to a topic without subscribers is %s", got)
	}

	b.check(b.sender(s, "new").Send(b.ctx, m, nil))
	b.check(relay.Send(b.ctx, addressedTo("newer"), nil))
	if after := b.afterPowerCut(); after.count("new") != 1 || after.count("newer") != 1 {
		t.Error("plain names have not declared durable queues")
	}
}

func TestRefusedTargetsKeepTheSession(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("mine", nil)
	b.declare("theirs", nil)
	b.permit("ann", "", "^mine", "")
	b.allowPut("ann", "mine", "mine.missing", "mine.undeclared")
	s := b.begin(b.dialAs("ann"))
	for address, condition := range map[string]string{
		"/queues/mine.missing": wire.NotFound, "/exchanges/mine.missing": wire.NotFound,
		"/queues/theirs": wire.UnauthorizedAccess, "/queues/missing": wire.UnauthorizedAccess,
		"/exchanges/amq.direct/k": wire.UnauthorizedAccess, "mine.undeclared": wire.UnauthorizedAccess,
		"/queues/": wire.InvalidField, "/queues/a/b": wire.InvalidField, "/queues/%zz": wire.InvalidField,
		"/exchanges//mine": wire.InvalidField, "/exchanges/amq.default/mine": wire.InvalidField, "/other/mine": wire.InvalidField,
		"/exchanges/x/" + strings.Repeat("k", 256): wire.InvalidField,
	} {
		if _, err := s.NewSender(b.ctx, address, nil); toldCondition(err) != condition {
			t.Errorf("%s: got %v, want %s", address, err, condition)
		}
	}
	if _, err := s.NewSender(b.ctx, "theirs", nil); !strings.Contains(err.Error(), "amq.default") {
		t.Errorf("%v does not name the right that is missing", err)
	}
	b.check(b.sender(s, "mine").Send(b.ctx, amqp.NewMessage(nil), nil))
}

func TestOutcomesOfARelay(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("q", nil)
	b.declare("theirs", nil)
	b.permit("ann", "", "^(missing|amq.direct)$", "")
	b.allowPut("ann", "q", "missing")
	relay := b.sender(b.begin(b.dialAs("ann")), "")
	sentBy := func(user string) *amqp.Message {
		m := addressedTo("/queues/q")
		m.Properties.UserID = []byte(user)
		return m
	}
	copied := addressedTo("/queues/q")
	copied.Annotations = amqp.Annotations{"x-cc": []any{"theirs"}}
	for i, c := range []struct {
		m    *amqp.Message
		want string
	}{
		{addressedTo("/queues/missing"), "released"},
		{addressedTo("/exchanges/amq.direct/unbound"), "released"},
		{addressedTo("/exchanges/missing"), wire.NotFound},
		{addressedTo("/queues/theirs"), wire.UnauthorizedAccess},
		{addressedTo("/nonsense"), wire.InvalidField},
		{amqp.NewMessage(nil), wire.PreconditionFailed},
		{copied, wire.UnauthorizedAccess},
		{sentBy("bob"), wire.UnauthorizedAccess},
		{sentBy("ann"), "accepted"},
	} {
		if got := b.outcomeFor(relay, c.m); got != c.want {
			t.Errorf("message %d: got %s, want %s", i, got, c.want)
		}
	}
	if b.count("q") != 1 || b.count("theirs") != 0 {
		t.Error("a rejected message was stored")
	}
	// A message that is sent settled has no outcome, so only the end of its link can tell.
	b.check(relay.Send(b.ctx, addressedTo("/queues/theirs"), &amqp.SendOptions{Settled: true}))
	seed.Await(t, "the link is detached", func() bool { return b.server.Stats().LinkErrors == 1 })
}

func TestFullQueueIsNamedInTheRejection(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("roomy", nil)
	b.declare("small", map[string]any{"x-max-length": 2, "x-overflow": "reject-publish"})
	b.bind("amq.fanout", "", "roomy")
	b.bind("amq.fanout", "", "small")
	p := b.peer()
	p.attachSender(0, targetAt("/exchanges/amq.fanout"))
	p.attachSender(1, targetAt("/queues/roomy"))
	for i := range 8 {
		p.transfer(wire.Transfer{Handle: uint32(i % 2), Settled: i == 1}, dataSection("body"))
	}
	for reported := 0; reported < 7; {
		d := expect[*wire.Disposition](p)
		for id := d.First; id <= d.Last; id, reported = id+1, reported+1 {
			if full := id == 4 || id == 6; full != (d.State.Kind == wire.Rejected) {
				t.Fatalf("delivery %d is %+v", id, d.State)
			} else if full {
				p.reported(d.State.Error, wire.ResourceLimitExceeded)
				if name, _ := d.State.Error.Info.Get("queue").Text(); string(name) != "small" {
					t.Errorf("the info names %q", name)
				}
			}
		}
	}
	b.ready("small", 2)
	b.ready("roomy", 8)
}

func TestDeletedQueueDetachesItsSendersAtOnce(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("q", nil)
	b.declare("other", nil)
	p := b.peer()
	p.attachSender(0, targetAt("/queues/q"))
	p.attachSender(1, targetAt("/queues/other"))
	_, err := b.queues.Delete(b.ctx, "/", "q", "", false, false)
	b.check(err)
	p.reported(expect[*wire.Detach](p).Error, wire.ResourceDeleted)
	p.transfer(wire.Transfer{}, dataSection("crosses the detach, and gets no outcome"))
	id := p.transfer(wire.Transfer{Handle: 1}, dataSection("body"))
	if d := expect[*wire.Disposition](p); d.First != id || d.State.Kind != wire.Accepted {
		t.Errorf("the next outcome is %+v", d)
	}
}

func TestAMessageThatOvertakesTheNewsOfADeletionGetsNoOutcome(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	_, err := b.queues.Declare(b.ctx, queue.Declaration{Namespace: "/", Name: "q", AutoDelete: true})
	b.check(err)
	p := b.peer()
	p.attachSender(0, targetAt("/queues/q"))
	p.send(&wire.Attach{Name: "last", Handle: 1, Role: wire.Receiver, Source: &wire.Source{Terminus: wire.Terminus{Address: "/queues/q"}}})
	expect[*wire.Attach](p)
	// The broker reads both frames at once, and the first deletes the queue.
	transfer := wire.Transfer{DeliveryID: wire.Some(0), DeliveryTag: []byte{0}}
	p.raw(append(wire.AppendFrame(nil, 0, &wire.Detach{Handle: 1, Closed: true}), frameOf(transfer.AppendTo(nil), dataSection("body"))...))
	expect[*wire.Detach](p)
	p.reported(expect[*wire.Detach](p).Error, wire.ResourceDeleted)
}

func TestOtherDeletedTargetsReleaseTheMessageAndEndTheLink(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	_, err := b.queues.Declare(b.ctx, queue.Declaration{Namespace: "/", Name: "q", Exclusive: true, Owner: "caller"})
	b.check(errors.Join(err, b.router.Declare(b.ctx, exchange.Declaration{Namespace: "/", Name: "x", Type: exchange.Fanout})))
	p := b.peer()
	p.attachSender(0, targetAt("/queues/q"))
	p.attachSender(1, targetAt("/exchanges/x"))
	b.check(errors.Join(b.queues.OwnerGone(b.ctx, "caller"), b.router.Delete(b.ctx, "/", "x", false)))
	for handle := range uint32(2) {
		p.transfer(wire.Transfer{Handle: handle}, dataSection("body"))
		if d := expect[*wire.Disposition](p); d.State.Kind != wire.Released {
			t.Errorf("the outcome is %+v", d.State)
		}
		p.reported(expect[*wire.Detach](p).Error, wire.ResourceDeleted)
	}
}

func TestDynamicTargetEndsWithItsLink(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	l, err := b.session().NewSender(b.ctx, "", &amqp.SenderOptions{DynamicAddress: true})
	b.check(err)
	b.check(b.sender(b.session(), l.Address()).Send(b.ctx, amqp.NewMessage(nil), nil))
	b.check(l.Close(b.ctx))
	if _, err := b.topics.Find("/", strings.TrimPrefix(l.Address(), "/queues/")); !errtype.Is[*topic.UnknownError](err) {
		t.Errorf("after the link's end: %v", err)
	}
}

func TestMessagesOfManyFrames(t *testing.T) {
	t.Parallel()
	b := startBroker(t, func(o *Options) { o.Limits = Limits{FrameMax: 4096, MessageMax: 300_000} })
	b.declare("q", nil)
	b.check(b.sender(b.session(), "/queues/q").Send(b.ctx, amqp.NewMessage(make([]byte, 299_000)), nil))

	p := b.peer()
	p.attachSender(0, targetAt("/queues/q"))
	p.transfer(wire.Transfer{More: true}, dataSection("aborted")[:6])
	p.transfer(wire.Transfer{Aborted: true}, nil)
	id := p.transfer(wire.Transfer{}, dataSection("whole"))
	if d := expect[*wire.Disposition](p); d.First != id || d.State.Kind != wire.Accepted {
		t.Errorf("got %+v", d)
	}
	for range 76 {
		p.transfer(wire.Transfer{More: true}, make([]byte, 4000))
	}
	p.reported(expect[*wire.Detach](p).Error, wire.MessageSizeExceeded)
	b.ready("q", 2)
}

func TestMalformedMessagesAreRejected(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("q", nil)
	p := b.peer()
	p.attachSender(0, targetAt("/queues/q"))
	value := amqptype.AppendDescriptor(nil, 0x77)
	for _, payload := range [][]byte{
		[]byte("no section"), dataSection("cut off")[:7],
		append(bytes.Clone(value), "\xd0\x00\x00\x00\x05\xff\xff\xff\xff\x40"...),
	} {
		p.transfer(wire.Transfer{}, payload)
		p.reported(expect[*wire.Disposition](p).State.Error, wire.DecodeError)
	}
	b.ready("q", 0)
}

func TestWhatIsNotServedIsRefusedByName(t *testing.T) {
	t.Parallel()
	p := startBroker(t).peer()
	refusedAs := func(name string) {
		t.Helper()
		e := expect[*wire.Detach](p).Error
		if p.reported(e, wire.NotImplemented); !strings.Contains(e.Description, name) {
			t.Errorf("%v does not name %s", e, name)
		}
		p.send(&wire.Detach{Closed: true})
	}
	p.send(&wire.Attach{Name: "resumed", Target: targetAt("q"), IncompleteUnsettled: true})
	expect[*wire.Attach](p)
	refusedAs("link resumption")
	p.attachSender(0, targetAt("q"))
	p.transfer(wire.Transfer{MessageFormat: wire.Some(0x80013700)}, dataSection("batch"))
	refusedAs("message-format")
}

// Clients leave the priority out if it is 4, which is the default.
func TestDefaultPriorityRanksBetweenThreeAndFive(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("q", map[string]any{"x-max-priority": 9})
	s := b.session()
	l := b.sender(s, "q")
	for _, priority := range []uint8{1, 4, 3, 5} {
		b.check(l.Send(b.ctx, &amqp.Message{Header: &amqp.MessageHeader{Priority: priority}, Data: [][]byte{{'0' + priority}}}, nil))
	}
	r := b.receiverOn(s, "q", amqp.ReceiverOptions{Credit: 4})
	for _, priority := range []int{5, 4, 3, 1} {
		b.expectBody(r, priority)
	}
}

func TestALinkDoesNotDeclareItsQueueAgain(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("q", map[string]any{"x-queue-type": "quorum"})
	s := b.session()
	addressed, relay := b.sender(s, "q"), b.sender(s, "")
	b.check(errors.Join(relay.Send(b.ctx, addressedTo("q"), nil), relay.Send(b.ctx, addressedTo("other"), nil)))
	_, err := b.queues.Delete(b.ctx, "/", "q", "", false, false)
	b.check(err)
	b.refused(addressed.Send(b.ctx, addressedTo("q"), nil), wire.ResourceDeleted)
	if got := b.outcomeFor(relay, addressedTo("q")); got != "released" {
		t.Errorf("the outcome is %s", got)
	}
	b.declare("q", map[string]any{"x-queue-type": "stream"})
	if got := b.outcomeFor(relay, addressedTo("q")); got != "accepted" {
		t.Errorf("the outcome for the new queue is %s", got)
	}
}

func TestAForwardedMessageIsNotTakenForOneToATopic(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("audit", nil)
	b.declare("subscriber", nil)
	b.bind(topicExchange, "prices", "subscriber")
	jms, err := b.tryDial(&amqp.ConnOptions{Properties: map[string]any{"product": "QpidJMS"}})
	b.check(err)
	plain, fromJMS := b.sender(b.session(), ""), b.sender(b.begin(jms), "")
	for _, c := range []struct {
		l           *amqp.Sender
		to, outcome string
	}{
		{plain, "audit", "accepted"},
		{plain, "prices", "accepted"},
		{plain, "topic.or.queue", "released"},
		{plain, "/exchanges/amq.direct/unbound", "released"},
		{fromJMS, "audit", "accepted"}, // JMS sets the annotation anew, so this is a topic
	} {
		m := addressedTo(c.to)
		m.Annotations = amqp.Annotations{"x-opt-jms-dest": int8(jmsTopic), "x-exchange": topicExchange, "x-routing-key": "prices"}
		if got := b.outcomeFor(c.l, m); got != c.outcome {
			t.Errorf("%s: got %s, want %s", c.to, got, c.outcome)
		}
	}
	if audited, subscribed := b.count("audit"), b.count("subscriber"); audited != 1 || subscribed != 1 {
		t.Errorf("the queue has %d messages and the subscriber %d, want one each", audited, subscribed)
	}
}
