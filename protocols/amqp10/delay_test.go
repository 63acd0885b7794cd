package amqp10

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/viewlayer/delay"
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
