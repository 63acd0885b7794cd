package amqp10

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/viewlayer/delay"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestDeliveryTimeHoldsAMessageBackAcrossAPowerCut(t *testing.T) {
	t.Parallel()
	began := time.Now()
	b := startBroker(t, func(o *Options) { o.Now = func() time.Time { return began } })
	b.declare("q", nil)
	b.bind("amq.topic", "k", "q")
	relay := b.sender(b.session(), "")
	for _, c := range []struct {
		to, annotation string
		value          any
		outcome        string
	}{
		{"/queues/q", "x-opt-delivery-time", began.Add(-time.Hour).UnixMilli(), "accepted"},
		{"/queues/q", "x-opt-delivery-time", began.Add(time.Hour).UnixMilli(), "accepted"},
		{"/topic/k", "x-opt-delivery-time", began.Add(2 * time.Hour), "accepted"},
		{"q", "x-opt-delivery-delay", (3 * time.Hour).Milliseconds(), "accepted"},
		{"/queues/missing", "x-opt-delivery-delay", 1000, "released"},
		{"/queues/q", "x-opt-delivery-delay", "soon", "amqp:invalid-field"},
	} {
		m := addressedTo(c.to)
		m.Annotations = amqp.Annotations{c.annotation: c.value}
		if got := b.outcomeFor(relay, m); got != c.outcome {
			t.Fatalf("%+v: the outcome is %s", c, got)
		}
	}

	b = b.afterPowerCut()
	var passed atomic.Int64
	scheduler := delay.NewScheduler(delay.Options{
		Topics: b.topics, Router: b.router, After: time.After, Now: func() time.Time { return began.Add(time.Duration(passed.Load())) },
	})
	q, err := b.topics.Find("/", "q")
	b.check(err)
	if n, err := scheduler.CountFor(b.ctx, q); n != 2 {
		t.Errorf("%d delayed messages count for the queue, %v", n, err)
	}
	for hours := range int64(4) {
		passed.Store(hours*int64(time.Hour) + int64(59*time.Minute))
		b.check(scheduler.Release(b.ctx))
		b.check(b.store.AwaitDurable(b.ctx))
		b.ready("q", hours+1)
	}
	r, err := b.session().NewReceiver(b.ctx, "q", &amqp.ReceiverOptions{Credit: 4})
	b.check(err)
	for range 4 {
		if m, err := r.Receive(b.ctx, nil); err != nil || m.Value != "body" || m.Annotations["x-opt-delivery-delay"] != nil {
			t.Fatalf("got %+v, %v", m, err)
		}
	}
}

func TestADelayDoesNotCarryATTLBeyondTheAbsoluteExpiryTime(t *testing.T) {
	t.Parallel()
	// The release lies ahead, so that nothing expires by the real clock.
	began := time.Now().Truncate(time.Second)
	b := startBroker(t, func(o *Options) { o.Now = func() time.Time { return began } })
	l := b.sender(b.session(), "q")
	cases := []struct{ ttl, expiry, want time.Duration }{{5, 5, 3}, {5, 9, 5}, {1, 1, 0}, {5, 0, 5}, {0, 5, 3}, {0, 0, 0}} // in hours
	for _, c := range cases {
		m := amqp.NewMessage([]byte("offer"))
		m.Header, m.Annotations = &amqp.MessageHeader{TTL: c.ttl * time.Hour}, amqp.Annotations{"x-opt-delivery-time": began.Add(time.Hour)}
		if c.expiry > 0 {
			m.Properties = &amqp.MessageProperties{AbsoluteExpiryTime: new(began.Add(c.expiry * time.Hour))}
		}
		b.check(l.Send(b.ctx, m, nil))
	}
	b.releaseAt(began.Add(2 * time.Hour)) // an hour late
	r := b.receiverOn(b.session(), "q", amqp.ReceiverOptions{Credit: 6})
	for _, c := range cases {
		if got := b.expectBody(r, "offer").Header.TTL; got != c.want*time.Hour {
			t.Errorf("%d: the TTL is %v", c, got)
		}
	}
}

func TestAWaitingReceiverGetsNoMessageThatExpiredDuringItsDelay(t *testing.T) {
	t.Parallel()
	sent := time.Now().Add(-time.Hour)
	b := startBroker(t, func(o *Options) { o.Now = func() time.Time { return sent } })
	l := b.sender(b.session(), "q")
	r := b.receiverOn(b.session(), "q", amqp.ReceiverOptions{Credit: 2})
	for _, c := range []struct{ ttl, life time.Duration }{{time.Minute, time.Minute}, {0, time.Minute}, {5 * time.Hour, 5 * time.Hour}} {
		m := amqp.NewMessage([]byte(c.life.String()))
		m.Header, m.Properties = &amqp.MessageHeader{TTL: c.ttl}, &amqp.MessageProperties{AbsoluteExpiryTime: new(sent.Add(c.life))}
		m.Annotations = amqp.Annotations{"x-opt-delivery-time": sent.Add(2 * time.Minute)}
		b.check(l.Send(b.ctx, m, nil))
	}
	b.releaseAt(time.Now())
	b.expectBody(r, 5*time.Hour)
}

func TestADelayedMessageForATopicNeedsNoSubscriber(t *testing.T) {
	t.Parallel()
	for to, isKept := range map[string]bool{"topic://news": false, "/exchanges/amq.topic/news": true} {
		b := startBroker(t)
		b.relay(b.sender(b.session(), ""), to, "late", amqp.Annotations{"x-opt-delivery-delay": 1000})
		b.releaseAt(time.Now().Add(time.Hour))
		if b.hasQueue(topic.UndeliveredName) != isKept {
			t.Errorf("the message for %s is kept: %t", to, !isKept)
		}
	}
}

// releaseAt routes the delayed messages that are due at a time.
func (b *broker) releaseAt(now time.Time) {
	b.t.Helper()
	o := delay.Options{Topics: b.topics, Router: b.router, After: time.After, Now: func() time.Time { return now }}
	b.check(delay.NewScheduler(o).Release(b.ctx))
}
