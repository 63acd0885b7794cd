package amqp10

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// stock declares a queue, and stores messages with the bodies "0", "1" and so on.
func (b *broker) stock(name string, count int, arguments map[string]any) {
	b.t.Helper()
	b.declare(name, arguments)
	for i := range count {
		b.enqueue(name, fmt.Sprint(i))
	}
}

func (b *broker) enqueue(name, body string) {
	b.t.Helper()
	t, err := b.topics.Find("/", name)
	b.check(err)
	var g publish.WriteBatch
	b.check(g.Add([]*topic.Topic{t}, &message.Published{RoutingKey: []byte(name), Body: []byte(body)}, time.Now().UnixMilli()))
	b.check(g.Commit(b.ctx, b.store, logstore.Txn{}))
}

func (b *broker) receiverOn(s *amqp.Session, queue string, o amqp.ReceiverOptions) *amqp.Receiver {
	b.t.Helper()
	r, err := s.NewReceiver(b.ctx, queueAddress(queue), &o)
	b.check(err)
	return r
}

func (b *broker) expectBody(r *amqp.Receiver, body any) *amqp.Message {
	b.t.Helper()
	m, err := r.Receive(b.ctx, nil)
	b.check(err)
	if string(m.GetData()) != fmt.Sprint(body) {
		b.t.Fatalf("got %.40q, want %.40q", m.GetData(), fmt.Sprint(body))
	}
	return m
}

// expectDetach checks that the broker detaches a link that has no message left to show.
func (b *broker) expectDetach(r *amqp.Receiver, condition string) {
	b.t.Helper()
	_, err := r.Receive(b.ctx, nil)
	b.refused(err, condition)
}

func TestOutcomesReachTheQueue(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("dead", nil)
	b.stock("q", 4, map[string]any{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	s := b.session()
	r, dead := b.receiverOn(s, "q", amqp.ReceiverOptions{Credit: -1}), b.receiverOn(s, "dead", amqp.ReceiverOptions{Credit: 2})
	next := func(body int, first bool, failed uint32) *amqp.Message {
		t.Helper()
		b.check(r.IssueCredit(1))
		m := b.expectBody(r, body)
		if m.Header.FirstAcquirer != first || m.Header.DeliveryCount != failed {
			t.Fatalf("the header is %+v, want first-acquirer %v and delivery-count %d", m.Header, first, failed)
		}
		return m
	}
	b.check(r.ReleaseMessage(b.ctx, next(0, true, 0)))
	b.check(r.ModifyMessage(b.ctx, next(0, false, 0), nil))
	b.check(r.ModifyMessage(b.ctx, next(0, false, 0), &amqp.ModifyMessageOptions{DeliveryFailed: true}))
	b.check(r.AcceptMessage(b.ctx, next(0, false, 1)))
	b.check(r.RejectMessage(b.ctx, next(1, true, 0), nil))
	b.check(r.ModifyMessage(b.ctx, next(2, true, 0), &amqp.ModifyMessageOptions{UndeliverableHere: true, Annotations: amqp.Annotations{"x-why": "no stock"}}))
	if plain, annotated := b.expectBody(dead, 1), b.expectBody(dead, 2); plain.Annotations["x-why"] != nil || annotated.Annotations["x-why"] != "no stock" {
		t.Errorf("the dead letters have the annotations %v and %v", plain.Annotations, annotated.Annotations)
	}
	next(3, true, 0)
	b.check(r.Close(b.ctx))
	r = b.receiverOn(s, "q", amqp.ReceiverOptions{Credit: -1})
	next(3, false, 0)
}

func TestOutcomesAreOnDiskWhenTheBrokerAnswers(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]amqp.ReceiverSettleMode{"detach": amqp.ReceiverSettleModeFirst, "second": amqp.ReceiverSettleModeSecond} {
		t.Run(name, func(t *testing.T) {
			b := startBroker(t)
			b.stock("q", 2, nil)
			r := b.receiverOn(b.session(), "q", amqp.ReceiverOptions{SettlementMode: &mode})
			b.check(r.AcceptMessage(b.ctx, b.expectBody(r, 0)))
			if mode == amqp.ReceiverSettleModeFirst {
				b.check(r.Close(b.ctx))
			}
			after := b.afterPowerCut()
			after.expectBody(after.receiverOn(after.session(), "q", amqp.ReceiverOptions{}), 1)
		})
	}
}

func TestCompetingLinksGetEachMessageOnce(t *testing.T) {
	t.Parallel()
	const count = 300
	b := startBroker(t, func(o *Options) { o.Limits.WriteBytes, o.Limits.UnackedMax = 4096, 5 })
	b.stock("q", count, nil)
	ctx, stop := context.WithCancel(b.ctx)
	defer stop()
	s, bodies := b.session(), make(chan string, 2*count)
	for _, mode := range []amqp.SenderSettleMode{amqp.SenderSettleModeSettled, amqp.SenderSettleModeUnsettled, amqp.SenderSettleModeMixed} {
		r := b.receiverOn(s, "q", amqp.ReceiverOptions{Credit: 20, RequestedSenderSettleMode: &mode})
		go func() {
			for m, err := r.Receive(ctx, nil); err == nil && r.AcceptMessage(ctx, m) == nil; m, err = r.Receive(ctx, nil) {
				bodies <- string(m.GetData())
			}
		}()
	}
	seed.Await(t, "all are settled", func() bool { return b.server.Stats().Acknowledged == count && len(bodies) == count })
	seen := map[string]bool{}
	for range count {
		seen[<-bodies] = true
	}
	if len(seen) != count || b.count("q") != 0 {
		t.Errorf("%d different messages came, and %d are left", len(seen), b.count("q"))
	}
}

func TestMessageThatTheLinkCannotTakeStaysInItsQueue(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.stock("q", 0, nil)
	large := strings.Repeat("x", 2000)
	b.enqueue("q", large)
	s := b.session()
	b.expectDetach(b.receiverOn(s, "q", amqp.ReceiverOptions{MaxMessageSize: 1000, RequestedSenderSettleMode: new(amqp.SenderSettleModeSettled)}), wire.MessageSizeExceeded)
	if m := b.expectBody(b.receiverOn(s, "q", amqp.ReceiverOptions{}), large); !m.Header.FirstAcquirer {
		t.Error("the message counts as delivered")
	}
}

func TestDeletedQueueDetachesItsLinks(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	s := b.session()
	for _, kind := range []string{"classic", "stream"} {
		b.declare(kind, map[string]any{"x-queue-type": kind})
		r := b.receiverOn(s, kind, amqp.ReceiverOptions{})
		_, err := b.queues.Delete(b.ctx, "/", kind, "", false, false)
		b.check(err)
		b.expectDetach(r, wire.ResourceDeleted)
	}
}

func TestDeletedExchangeDetachesItsReceiversAfterTheirMessages(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.check(b.router.Declare(b.ctx, exchange.Declaration{Namespace: "/", Name: "x", Type: exchange.Direct}))
	s := b.session()
	subscribe := func(address string, credit int32) *amqp.Receiver {
		r, err := s.NewReceiver(b.ctx, address, &amqp.ReceiverOptions{Credit: credit})
		b.check(err)
		return r
	}
	// The broker looks at the links of x together, so the end of the idle one shows that it has.
	other, behind, holding := subscribe("/exchanges/amq.fanout", 1), subscribe("/exchanges/x/k", -1), subscribe("/exchanges/x/k", 1)
	idle := subscribe("/exchanges/x/none", 1)
	b.check(b.sender(s, "/exchanges/x/k").Send(b.ctx, amqp.NewMessage([]byte("last")), nil))
	held := b.expectBody(holding, "last")
	b.check(b.router.Delete(b.ctx, "/", "x", false))
	b.expectDetach(idle, wire.ResourceDeleted)

	b.check(holding.ReleaseMessage(b.ctx, held))
	b.check(behind.IssueCredit(1))
	for _, r := range []*amqp.Receiver{behind, holding} {
		b.check(r.AcceptMessage(b.ctx, b.expectBody(r, "last")))
		b.expectDetach(r, wire.ResourceDeleted)
	}
	b.check(b.sender(s, "/exchanges/amq.fanout").Send(b.ctx, amqp.NewMessage([]byte("more")), nil))
	b.expectBody(other, "more")
}

func TestConsumerTimeoutDetachesTheLink(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.stock("q", 1, map[string]any{"x-consumer-timeout": 1})
	r := b.receiverOn(b.session(), "q", amqp.ReceiverOptions{Credit: 5})
	b.expectBody(r, 0)
	seed.Await(t, "the link is detached", func() bool {
		_, err := b.queues.Sweep(b.ctx)
		b.check(err)
		return b.server.Stats().Consumers == 0
	})
	b.expectDetach(r, wire.PreconditionFailed)
	b.ready("q", 1)
}

func TestReceivingNeedsTheRightForAsLongAsItLasts(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.stock("q", 1, nil)
	b.stock("secret", 1, nil)
	b.permit("ann", "", "", "^q$")
	s := b.begin(b.dialAs("ann"))
	for _, name := range []string{"secret", "missing"} {
		_, err := s.NewReceiver(b.ctx, queueAddress(name), nil)
		b.refused(err, wire.UnauthorizedAccess)
	}
	r := b.receiverOn(s, "q", amqp.ReceiverOptions{Credit: 5})
	b.expectBody(r, 0)
	b.permit("ann", "", "", "^other$")
	b.expectDetach(r, wire.UnauthorizedAccess)
	b.ready("q", 1)
}

func TestSingleActiveConsumerHandsOverInOrder(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.stock("q", 3, map[string]any{"x-single-active-consumer": true})
	first := b.receiverOn(b.session(), "q", amqp.ReceiverOptions{})
	second := b.receiverOn(b.session(), "q", amqp.ReceiverOptions{Credit: 3})
	b.expectBody(first, 0)
	b.check(first.Close(b.ctx))
	for i := range 3 {
		b.expectBody(second, i)
	}
}

func TestHigherPriorityIsServedFirst(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("q", nil)
	low := b.receiverOn(b.session(), "q", amqp.ReceiverOptions{Credit: 5})
	high := b.rawSession(100)
	high.attach(0, "q", func(a *wire.Attach) { a.Properties = mapOf(propertyPriority, 1) })
	high.flow(0, 0, 2, func(f *wire.Flow) { f.Echo = true })
	high.expectFlow(0, 2, false)
	for i := range 3 {
		b.enqueue("q", fmt.Sprint(i))
	}
	b.expectBody(low, 2)
}

func startingAt(spec any) amqp.ReceiverOptions {
	return amqp.ReceiverOptions{Credit: 10, Filters: []amqp.LinkFilter{amqp.NewLinkFilter(filterOffset, 0, spec)}}
}

func TestStreamsAndRetainedTopicsAreReadFromAnOffset(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.stock("stream", 3, map[string]any{"x-queue-type": "stream"})
	b.stock("retained", 3, map[string]any{"x-ack-policy": "retain"})
	s := b.session()
	for _, name := range []string{"stream", "retained"} {
		for _, c := range []struct {
			spec any
			from int64
		}{{"first", 0}, {"last", 2}, {uint64(1), 1}, {int64(2), 2}, {"1D", 0}, {time.Unix(1, 0), 0}, {map[string]any{"0": 1}, 1}} {
			r := b.receiverOn(s, name, startingAt(c.spec))
			m := b.expectBody(r, c.from)
			if m.Annotations["x-stream-offset"] != c.from || r.LinkSourceFilterValue(filterOffset) == nil {
				t.Errorf("from %v, %s begins with the annotations %v, or does not confirm its filter", c.spec, name, m.Annotations)
			}
			b.check(r.AcceptMessage(b.ctx, m))
			b.check(r.Close(b.ctx))
		}
		b.ready(name, 3)
	}
}

func TestEmptyFilterValueCountsAsNone(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("stream", map[string]any{"x-queue-type": "stream"})
	s := b.session()
	sender := b.sender(s, queueAddress("stream"))
	for _, value := range []string{"pear", "", "apple"} {
		b.check(sender.Send(b.ctx, &amqp.Message{Annotations: amqp.Annotations{"x-stream-filter-value": value}, Data: [][]byte{[]byte(value)}}, nil))
	}
	o := startingAt("first")
	o.Filters = append(o.Filters, amqp.NewLinkFilter(filterValues, 0, []any{"apple"}))
	b.expectBody(b.receiverOn(s, "stream", o), "apple")
	o.Filters = append(o.Filters, amqp.NewLinkFilter(filterUnfiltered, 0, true))
	b.expectBody(b.receiverOn(s, "stream", o), "")
}

func TestFilterExpressionsChooseAmongAStreamsMessages(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.stock("stream", 1, map[string]any{"x-queue-type": "stream"})
	s := b.session()
	sender := b.sender(s, queueAddress("stream"))
	for i, subject := range []string{"order.new", "&p:order"} {
		m := amqp.NewMessage(fmt.Append(nil, i+1))
		m.Properties, m.ApplicationProperties = &amqp.MessageProperties{Subject: &subject}, map[string]any{"n": int8(i), "on": i == 0}
		b.check(sender.Send(b.ctx, m, nil))
	}
	for _, c := range []struct {
		filter string
		values map[string]any
		want   string
	}{
		{filterProperties, map[string]any{"subject": "order.new"}, "1"},
		{filterProperties, map[string]any{"subject": "order"}, ""},
		{filterProperties, map[string]any{"subject": "&p:order"}, "1"},
		{filterProperties, map[string]any{"subject": "&s:order"}, "2"},
		{filterProperties, map[string]any{"subject": "&&p:order"}, "2"},
		{filterProperties, map[string]any{"subject": nil}, "012"},
		{filterApplicationProperties, map[string]any{"n": nil}, "12"},
		{filterApplicationProperties, map[string]any{"n": uint64(1)}, "2"},
		{filterApplicationProperties, map[string]any{"n": 1, "on": true}, ""},
	} {
		o := startingAt("first")
		o.Credit, o.Filters = -1, append(o.Filters, amqp.NewLinkFilter(c.filter, 0, c.values))
		r, got := b.receiverOn(s, "stream", o), ""
		b.check(r.IssueCredit(uint32(max(len(c.want), 1)))) // the other messages take no credit
		for range c.want {
			m, err := r.Receive(b.ctx, nil)
			b.check(err)
			got += string(m.GetData())
		}
		if b.check(r.DrainCredit(b.ctx, nil)); got != c.want || r.Prefetched() != nil {
			t.Errorf("%v lets %q through, or more; want %q", c.values, got, c.want)
		}
	}
}

func TestFiltersThatAreNotServedAreRefusedByName(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.stock("q", 1, nil)
	b.stock("stream", 1, map[string]any{"x-queue-type": "stream"})
	s := b.session()
	for _, c := range []struct {
		queue, condition, words string
		filter                  amqp.LinkFilter
	}{
		{"q", wire.NotImplemented, "selector", amqp.NewSelectorFilter("colour = 'red'")},
		{"q", wire.NotImplemented, "SQL filter", amqp.NewLinkFilter("sql-filter", codeSQL, "a = 1")},
		{"stream", wire.NotImplemented, "no-local", amqp.NewLinkFilter(filterNoLocal, 0, []any{})},
		{"stream", wire.NotImplemented, "xquery", amqp.NewLinkFilter("xquery", 0, "/a")},
		{"stream", wire.InvalidField, "invalid selector: at character 4", amqp.NewSelectorFilter("a =")},
		{"stream", wire.InvalidField, "SQL filter, which must be a string", amqp.NewLinkFilter(filterSQL, 0, 1)},
		{"q", wire.PreconditionFailed, filterOffset, amqp.NewLinkFilter(filterOffset, 0, "first")},
		{"q", wire.PreconditionFailed, filterProperties, amqp.NewLinkFilter(filterProperties, codePropertiesFilter, map[amqp.Symbol]any{"subject": "a"})},
		{"stream", wire.InvalidField, "colour", amqp.NewLinkFilter(filterProperties, 0, map[amqp.Symbol]any{"colour": "red"})},
		{"q", wire.PreconditionFailed, filterValues, amqp.NewLinkFilter(filterValues, 0, "red")},
		{"stream", wire.PreconditionFailed, "first, last, next", amqp.NewLinkFilter(filterOffset, 0, "soon")},
		{"stream", wire.InvalidField, filterOffset, amqp.NewLinkFilter(filterOffset, 0, 1.5)},
	} {
		_, err := s.NewReceiver(b.ctx, queueAddress(c.queue), &amqp.ReceiverOptions{Filters: []amqp.LinkFilter{c.filter}})
		if b.refused(err, c.condition); !strings.Contains(err.Error(), c.words) {
			t.Errorf("%v does not name %s", err, c.words)
		}
	}
}

func TestOnlyALossOrAnErrorCountsAgainstPrefetchedMessages(t *testing.T) {
	t.Parallel()
	b, failure := startBroker(t), wire.Errorf(wire.InternalError, "the client has failed")
	for i, c := range []struct {
		last   wire.Performative
		failed uint32
	}{{&wire.End{}, 0}, {&wire.Close{}, 0}, {&wire.End{Error: failure}, 1}, {&wire.Close{Error: failure}, 1}, {nil, 1}} {
		name, p := fmt.Sprint("q", i), b.peer()
		b.stock(name, 1, map[string]any{"x-queue-type": "quorum"})
		p.receive(0, name, 1)
		if expect[*wire.Transfer](p); c.last != nil {
			p.send(c.last)
			p.next()
		}
		p.sock.Close()
		if m := b.expectBody(b.receiverOn(b.session(), name, amqp.ReceiverOptions{}), 0); m.Header.DeliveryCount != c.failed {
			t.Errorf("after %+v the delivery-count is %d", c.last, m.Header.DeliveryCount)
		}
	}
}

func TestBrowserOfAStreamSeesWhatIsThere(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.stock("stream", 3, map[string]any{"x-queue-type": "stream"})
	for capability, want := range map[string]int{"queue": 3, "topic": 0} { // a subscriber gets only what comes
		p := b.peer()
		terminus := wire.Terminus{Address: "/queues/stream", Capabilities: []string{capability}}
		p.send(&wire.Attach{Name: "browser", Role: wire.Receiver, Source: &wire.Source{Terminus: terminus, DistributionMode: distributionCopy}})
		expect[*wire.Attach](p)
		p.send(&wire.Flow{IncomingWindow: 1 << 20, Handle: wire.Some(0), LinkCredit: wire.Some(9), Drain: true})
		got := 0
		for drained := false; !drained; {
			switch f := p.next().(type) {
			case *wire.Transfer:
				got++
			case *wire.Flow:
				drained = f.Handle.Set && f.LinkCredit.Value == 0
			case *wire.Detach:
				t.Fatal(f.Error)
			}
		}
		if got != want {
			t.Errorf("as a %s the stream shows %d messages, want %d", capability, got, want)
		}
	}
}

func TestSubscriptionEndsWithTheRightToItsExchangeOrKey(t *testing.T) {
	t.Parallel()
	for name, revoke := range map[string]func(b *broker){
		"exchange": func(b *broker) { b.permit("ann", ".*", ".*", `^amq\.gen`) },
		"key": func(b *broker) {
			_, err := b.table.SetTopicPermission(b.ctx, "test", access.TopicPermission{User: "ann", Vhost: "/", Exchange: topicExchange, Read: "^shop"})
			b.check(err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := startBroker(t)
			b.permit("ann", ".*", ".*", ".*")
			r, err := b.begin(b.dialAs("ann")).NewReceiver(b.ctx, "/topic/payroll", nil)
			b.check(err)
			l := b.sender(b.session(), "/topic/payroll")
			revoke(b)
			b.check(l.Send(b.ctx, amqp.NewMessage([]byte("secret")), nil))
			b.expectDetach(r, wire.UnauthorizedAccess)
		})
	}
}

func TestAnInterruptedDeliveryCountsForJMSAndNotForTheLimit(t *testing.T) {
	t.Parallel()
	for _, place := range []string{"original", "tail"} {
		b := startBroker(t)
		b.stock("q", 1, map[string]any{"x-queue-type": "quorum", "x-delivery-limit": 1, "x-requeue": place})
		b.permit("ann", "", "", "^q$")
		first := b.receiverOn(b.begin(b.dialAs("ann")), "q", amqp.ReceiverOptions{})
		b.expectBody(first, 0)
		b.permit("ann", "", "", "")
		b.expectDetach(first, wire.UnauthorizedAccess)
		r := b.receiverOn(b.session(), "q", amqp.ReceiverOptions{})
		for _, step := range []struct {
			count uint32
			fails bool
		}{{1, false}, {1, true}, {2, false}} {
			m := b.expectBody(r, 0)
			if m.Header.DeliveryCount != step.count {
				t.Fatalf("%s: the delivery-count is %d, want %d", place, m.Header.DeliveryCount, step.count)
			}
			b.check(r.ModifyMessage(b.ctx, m, &amqp.ModifyMessageOptions{DeliveryFailed: step.fails}))
		}
	}
}

func TestADeathKeepsItsMilliseconds(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("dead", nil)
	b.stock("q", 1, map[string]any{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	s := b.session()
	r := b.receiverOn(s, "q", amqp.ReceiverOptions{})
	m, before := b.expectBody(r, 0), time.Now().Truncate(time.Millisecond)
	b.check(r.RejectMessage(b.ctx, m, nil))
	deaths := b.expectBody(b.receiverOn(s, "dead", amqp.ReceiverOptions{}), 0).Annotations["x-opt-deaths"]
	death := reflect.ValueOf(deaths).Index(0).Interface().(map[any]any)
	if at := death["first-time"].(time.Time); at.Before(before) {
		t.Errorf("the message died at %v, before it was rejected at %v", at, before)
	}
}
