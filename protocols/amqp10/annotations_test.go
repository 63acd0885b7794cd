package amqp10

import (
	"strings"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

func (b *broker) annotate(r *amqp.Receiver, m *amqp.Message, annotations amqp.Annotations) {
	b.t.Helper()
	b.check(r.ModifyMessage(b.ctx, m, &amqp.ModifyMessageOptions{DeliveryFailed: true, Annotations: annotations}))
}

func (b *broker) annotatedKeys() int { return b.store.Count("annotated/") }

func TestRequeuedMessageKeepsItsPlaceAndGathersAnnotations(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("dead", nil)
	b.declare("q", map[string]any{"x-queue-type": "quorum", "x-delivery-limit": 2, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	sent := amqp.NewMessage([]byte("first"))
	sent.Annotations, sent.Properties = amqp.Annotations{"x-step": "sent"}, &amqp.MessageProperties{Subject: new("order")}
	b.check(b.sender(b.session(), "q").Send(b.ctx, sent, nil))
	b.enqueue("q", "second")
	var r *amqp.Receiver
	next := func(from, body string, step, why any) *amqp.Message {
		t.Helper()
		if r != nil {
			b.check(r.Close(b.ctx))
			b.check(b.store.AwaitDurable(b.ctx))
			b = b.afterPowerCut()
		}
		r = b.receiverOn(b.session(), from, amqp.ReceiverOptions{Credit: -1})
		b.check(r.IssueCredit(1))
		m := b.expectBody(r, body)
		if m.Annotations["x-step"] != step || m.Annotations["x-why"] != why || body == "first" && *m.Properties.Subject != "order" {
			t.Fatalf("%s has the annotations %v, want %v and %v", body, m.Annotations, step, why)
		}
		return m
	}
	m := next("q", "first", "sent", nil)
	b.annotate(r, m, amqp.Annotations{"x-step": int64(1), "x-why": "no stock"})
	m = next("q", "first", int64(1), "no stock")
	b.annotate(r, m, amqp.Annotations{"x-step": int64(2)})
	m = next("q", "first", int64(2), "no stock")
	b.annotate(r, m, amqp.Annotations{"x-step": int64(3)})
	next("dead", "first", int64(3), "no stock")
	m = next("q", "second", nil, nil)
	b.annotate(r, m, amqp.Annotations{"x-why": "late"})
	m = next("q", "second", nil, "late")
	b.check(r.AcceptMessage(b.ctx, m))
	b.check(r.Close(b.ctx))
	if n := b.annotatedKeys(); n != 0 {
		t.Errorf("%d ended messages have annotations", n)
	}
}

func TestMessageThatALimitDropsKeepsItsAnnotations(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("dead", nil)
	b.stock("q", 1, map[string]any{"x-max-length": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	r := b.receiverOn(b.session(), "q", amqp.ReceiverOptions{Credit: -1})
	b.check(r.IssueCredit(1))
	b.annotate(r, b.expectBody(r, 0), amqp.Annotations{"x-why": "no stock"})
	b.check(r.Close(b.ctx))
	b.enqueue("q", "second")
	b.enqueue("q", "third")
	_, err := b.queues.NewExpirer().Round(b.ctx)
	b.check(err)
	dead := b.receiverOn(b.session(), "dead", amqp.ReceiverOptions{Credit: 2})
	if first, second := b.expectBody(dead, 0), b.expectBody(dead, "second"); first.Annotations["x-why"] != "no stock" || second.Annotations["x-why"] != nil {
		t.Errorf("the dead letters have the annotations %v and %v", first.Annotations, second.Annotations)
	}
}

func TestAnnotatedTimesKeepTheirMilliseconds(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("dead", nil)
	b.stock("q", 1, map[string]any{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	withSections := amqp.NewMessage([]byte("1"))
	withSections.Annotations = amqp.Annotations{"x-retry-at": "never"}
	b.check(b.sender(b.session(), "q").Send(b.ctx, withSections, nil))
	retry, failed := time.UnixMilli(1_700_000_000_123), time.UnixMilli(1_700_000_000_456)
	has := func(m *amqp.Message, name string, want time.Time) *amqp.Message {
		t.Helper()
		if got, _ := m.Annotations[name].(time.Time); !got.Equal(want) || m.Annotations["x-timestamp-ms:"+name] != nil {
			t.Errorf("%s is not just %v in %v", name, want, m.Annotations)
		}
		return m
	}
	r, dead := b.receiverOn(b.session(), "q", amqp.ReceiverOptions{Credit: 1}), b.receiverOn(b.session(), "dead", amqp.ReceiverOptions{Credit: 2})
	for body := range 2 {
		b.annotate(r, b.expectBody(r, body), amqp.Annotations{"x-retry-at": retry})
		m := has(b.expectBody(r, body), "x-retry-at", retry)
		b.check(r.ModifyMessage(b.ctx, m, &amqp.ModifyMessageOptions{UndeliverableHere: true, Annotations: amqp.Annotations{"x-failed-at": failed}}))
		has(has(b.expectBody(dead, body), "x-retry-at", retry), "x-failed-at", failed)
	}
}

func TestAnnotationsAreBoundedAndGoWithTheirMessages(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	large := strings.Repeat("x", queue.AnnotationsMax*2/3)
	for _, name := range []string{"purged", "deleted", "kept"} {
		b.stock(name, 1, nil)
		r := b.receiverOn(b.session(), name, amqp.ReceiverOptions{Credit: 1})
		b.annotate(r, b.expectBody(r, 0), amqp.Annotations{"x-a": large})
		b.annotate(r, b.expectBody(r, 0), amqp.Annotations{"x-b": large})
		m := b.expectBody(r, 0)
		if m.Annotations["x-a"] != nil || m.Annotations["x-b"] != large {
			t.Error("the later annotations have not replaced the earlier ones")
		}
		b.annotate(r, m, amqp.Annotations{"x-c": large + large})
		b.expectDetach(r, wire.InvalidField)
		b.ready(name, 1)
	}
	_, err := b.queues.Purge(b.ctx, "/", "purged", "")
	b.check(err)
	_, err = b.queues.Delete(b.ctx, "/", "deleted", "", false, false)
	b.check(err)
	_, err = b.queues.NewExpirer().Round(b.ctx)
	if b.check(err); b.annotatedKeys() != 1 {
		t.Errorf("%d messages have annotations, want 1", b.annotatedKeys())
	}
}
