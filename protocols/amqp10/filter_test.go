package amqp10

import (
	"fmt"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/delay"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// withNumber returns a message that has a number as its body and as its property n.
func withNumber(n int) *amqp.Message {
	return &amqp.Message{ApplicationProperties: map[string]any{"n": n}, Data: [][]byte{fmt.Append(nil, n)}}
}

func (b *broker) subscriber(s *amqp.Session, filters ...amqp.LinkFilter) *amqp.Receiver {
	b.t.Helper()
	r, err := s.NewReceiver(b.ctx, "/topic/k", &amqp.ReceiverOptions{Credit: 500, Filters: filters})
	b.check(err)
	return r
}

func TestSelectorsChooseForSubscribersAndStreams(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("stream", map[string]any{"x-queue-type": "stream"})
	b.declare("retained", map[string]any{"x-ack-policy": "retain"})
	b.bind("amq.topic", "k", "stream")
	b.bind("amq.topic", "k", "retained")
	s := b.session()
	var receivers []*amqp.Receiver
	for _, filters := range [][]amqp.LinkFilter{
		{amqp.NewSelectorFilter("n IN (2, 5) AND JMSPriority = 4")},
		{amqp.NewLinkFilter("sql-filter", codeSQL, "a.n % 3 = 2 AND UTC() > 1700000000000")},
		{amqp.NewSelectorFilter("n > 1"), amqp.NewLinkFilter(filterSQL, 0, "n NOT IN (3, 4)")},
	} {
		o := startingAt("first")
		o.Credit, o.Filters = 1, append(o.Filters, filters...) // the other messages take no credit
		receivers = append(receivers, b.subscriber(s, filters...), b.receiverOn(s, "stream", o), b.receiverOn(s, "retained", o))
	}
	sender := b.sender(s, "/topic/k")
	for n := range 6 {
		b.check(sender.Send(b.ctx, withNumber(n), nil))
	}
	for _, r := range receivers {
		b.check(r.AcceptMessage(b.ctx, b.expectBody(r, 2)))
		b.expectBody(r, 5)
	}
	b.expectBody(b.receiverOn(s, "retained", amqp.ReceiverOptions{Filters: []amqp.LinkFilter{amqp.NewSelectorFilter("")}}), 0)
}

func TestBrowserSeesWhatItsSelectorChooses(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("q", nil)
	sender := b.sender(b.session(), "/queues/q")
	for n := range 6 {
		b.check(sender.Send(b.ctx, withNumber(n), nil))
	}
	filter, mark := amqptype.Begin(nil)
	filter = amqptype.AppendString(amqptype.AppendDescriptor(amqptype.AppendSymbol(filter, "jms-selector"), codeSelector), "n IN (1, 4)")
	p := b.peer()
	p.send(&wire.Attach{Name: "browser", Role: wire.Receiver, Source: &wire.Source{
		Terminus: wire.Terminus{Address: "q"}, DistributionMode: distributionCopy, Filter: amqptype.MustParse(amqptype.EndMap(filter, mark)),
	}})
	expect[*wire.Attach](p)
	p.send(&wire.Flow{IncomingWindow: 1 << 20, Handle: wire.Some(0), LinkCredit: wire.Some(3), Drain: true})
	expect[*wire.Transfer](p)
	expect[*wire.Transfer](p)
	if f, drained := p.next().(*wire.Flow); !drained || !f.Drain {
		t.Errorf("the browser gets more than two messages")
	}
	b.ready("q", 6)
}

func TestNoLocalLeavesOutOnlyTheOwnConnection(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	own, other := b.session(), b.session()
	r := b.subscriber(own, amqp.NewLinkFilter("no-local", codeNoLocal, "NoLocalFilter{}"))
	for n, s := range []*amqp.Session{own, other, own, other} {
		m := withNumber(n)
		if n >= 2 {
			m.Annotations = amqp.Annotations{"x-opt-delivery-delay": n * 60_000}
		}
		b.check(b.sender(s, "/topic/k").Send(b.ctx, m, nil))
	}
	later := func() time.Time { return time.Now().Add(time.Hour) }
	b.check(delay.NewScheduler(delay.Options{Topics: b.topics, Router: b.router, After: time.After, Now: later}).Release(b.ctx))
	b.check(b.store.AwaitDurable(b.ctx))
	b.expectBody(r, 1)
	b.expectBody(r, 3)
}

// BenchmarkThousandSelectors sends to a topic with 1,000 subscribers, of which one gets the
// messages.
func BenchmarkThousandSelectors(t *testing.B) {
	b := startBroker(t)
	s := b.session()
	var r *amqp.Receiver
	for n := range 1000 {
		r = b.subscriber(s, amqp.NewSelectorFilter(fmt.Sprintf("n = %d", 999-n)))
	}
	sender, err := b.session().NewSender(b.ctx, "/topic/k", &amqp.SenderOptions{SettlementMode: amqp.SenderSettleModeSettled.Ptr()})
	b.check(err)
	sent := make(chan error, 1)
	t.ResetTimer()
	go func() {
		var err error
		for i, m := 0, withNumber(0); i < t.N && err == nil; i++ {
			err = sender.Send(b.ctx, m, nil)
		}
		sent <- err
	}()
	for range t.N {
		b.check(r.AcceptMessage(b.ctx, b.expectBody(r, 0)))
	}
	t.StopTimer()
	b.check(<-sent)
	t.ReportMetric(float64(t.N)/t.Elapsed().Seconds(), "msg/s")
}

func TestAReceiverAwaitsUndeliveredMessagesInAFullVhost(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.check(b.router.Policies().SetLimit(b.ctx, policy.Holder{Name: "/"}, policy.MaxQueues, 0))
	_, err := b.session().NewReceiver(b.ctx, topic.UndeliveredName, nil)
	b.check(err)
}

func TestRefusedReceiverDeclaresNoQueue(t *testing.T) {
	t.Parallel()
	first, selector := amqp.NewLinkFilter(filterOffset, 0, "first"), amqp.NewSelectorFilter("n = 1")
	for _, c := range []struct {
		defaultType, read, condition string
		filters                      []amqp.LinkFilter
	}{
		{"", ".*", wire.NotImplemented, []amqp.LinkFilter{selector}},
		{"", ".*", wire.NotImplemented, []amqp.LinkFilter{amqp.NewLinkFilter(filterNoLocal, 0, []any{})}},
		{"", ".*", wire.PreconditionFailed, []amqp.LinkFilter{first}},
		{"", "", wire.UnauthorizedAccess, nil},
		{"stream", ".*", wire.PreconditionFailed, []amqp.LinkFilter{amqp.NewLinkFilter(filterOffset, 0, "soon")}},
		{"stream", ".*", "", []amqp.LinkFilter{first, selector}},
	} {
		b := startBroker(t, func(o *Options) { o.Queues.AttachDefaultType(func(string) string { return c.defaultType }) })
		b.permit("ann", ".*", ".*", c.read)
		_, err := b.begin(b.dialAs("ann")).NewReceiver(b.ctx, "new", &amqp.ReceiverOptions{Filters: c.filters})
		b.refused(err, c.condition)
		if _, missing := b.topics.Find("/", "new"); (missing == nil) != (err == nil) {
			t.Errorf("the receiver has got %v, and looking for its queue %v", err, missing)
		}
	}
}
