package amqp10

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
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

func TestAnnotationsKeepTheirTypes(t *testing.T) {
	t.Parallel()
	at := time.UnixMilli(1_700_000_000_123).UTC()
	values := []any{at, amqp.UUID{1, 2, 3}, uint64(7), []byte("text"), int8(-1), "text", []any{at, amqp.UUID{4}}, []int32{1, 2}}
	for _, requeue := range []string{"original", "tail"} {
		b := startBroker(t)
		b.declare("dead", nil)
		b.stock("q", 1, map[string]any{"x-requeue": requeue, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
		named := func(prefix string) amqp.Annotations {
			all := amqp.Annotations{}
			for i, v := range values {
				all[fmt.Sprint(prefix, i)] = v
			}
			return all
		}
		has := func(m *amqp.Message, prefix string) *amqp.Message {
			t.Helper()
			for name, want := range named(prefix) {
				if got := m.Annotations[name]; typed(got) != typed(want) || m.Annotations[fmt.Sprint("x-amqp1:", name)] != nil {
					t.Errorf("%s: %s is not just %v in %v", requeue, name, want, m.Annotations)
				}
			}
			return m
		}
		r, dead := b.receiverOn(b.session(), "q", amqp.ReceiverOptions{Credit: 1}), b.receiverOn(b.session(), "dead", amqp.ReceiverOptions{Credit: 2})
		for body := range 2 {
			b.annotate(r, b.expectBody(r, body), named("x-retry-"))
			m := has(b.expectBody(r, body), "x-retry-")
			b.check(r.ModifyMessage(b.ctx, m, &amqp.ModifyMessageOptions{UndeliverableHere: true, Annotations: named("x-failed-")}))
			has(has(b.expectBody(dead, body), "x-retry-"), "x-failed-")
			withSections := amqp.NewMessage([]byte("1"))
			withSections.Annotations = amqp.Annotations{"x-retry-0": "never"}
			b.check(b.sender(b.session(), "q").Send(b.ctx, withSections, nil))
		}
	}
}

// typed describes a value with its types, and a time without its zone.
func typed(v any) string {
	switch v := v.(type) {
	case time.Time:
		return fmt.Sprint("time ", v.UnixMilli())
	case []any:
		return typed(v[0]) + ", " + typed(v[1])
	}
	return fmt.Sprintf("%T %v", v, v)
}

func TestMessageTakesItsAnnotationsToTheTail(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.stock("q", 2, map[string]any{"x-requeue": "tail"})
	r := b.receiverOn(b.session(), "q", amqp.ReceiverOptions{Credit: 1})
	b.annotate(r, b.expectBody(r, 0), amqp.Annotations{"x-step": "first", "x-why": "no stock"})
	b.check(r.AcceptMessage(b.ctx, b.expectBody(r, 1)))
	b.annotate(r, b.expectBody(r, 0), amqp.Annotations{"x-step": "second"})
	b.check(r.ReleaseMessage(b.ctx, b.expectBody(r, 0)))
	b.check(r.Close(b.ctx))
	b.check(b.store.AwaitDurable(b.ctx))
	b = b.afterPowerCut()
	if got := b.expectBody(b.receiverOn(b.session(), "q", amqp.ReceiverOptions{}), 0).Annotations; got["x-step"] != "second" || got["x-why"] != "no stock" {
		t.Errorf("the annotations are %v", got)
	}
}

func TestUndeliveredMessageKeepsItsAnnotations(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.stock("q", 1, map[string]any{"x-queue-type": "quorum"})
	r := b.receiverOn(b.session(), "q", amqp.ReceiverOptions{Credit: 1})
	const defaultLimit = 20
	for i := range defaultLimit + 1 {
		b.annotate(r, b.expectBody(r, 0), amqp.Annotations{fmt.Sprint("x-", i): "failed"})
	}
	b.check(r.Close(b.ctx))
	got := b.expectBody(b.receiverOn(b.session(), topic.UndeliveredName, amqp.ReceiverOptions{}), 0).Annotations
	if got["x-0"] != "failed" || got["x-20"] != "failed" {
		t.Errorf("the annotations are %v", got)
	}
}

func TestOnlyACommitAddsTheAnnotationsOfATransaction(t *testing.T) {
	t.Parallel()
	w := startWorker(t, nil)
	w.stock("jobs", 4, map[string]any{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "out"})
	modify := func(handle uint32, name string, fails bool) {
		t.Helper()
		id := w.declareTxn()
		w.receive(handle, "jobs", 4)
		for i := range 4 {
			job := expect[*wire.Transfer](w.peer).DeliveryID.Value
			b, mark := amqptype.Begin(nil)
			b = amqptype.EndMap(amqptype.AppendString(amqptype.AppendSymbol(b, name), fmt.Sprint(i)), mark)
			state := wire.State{Kind: wire.Modified, UndeliverableHere: i >= 2, Annotations: amqptype.MustParse(b), TxnID: id}
			w.send(&wire.Disposition{Role: wire.Receiver, First: job, Last: job, Settled: true, State: state})
		}
		if s := w.discharge(id, fails); s.Kind != wire.Accepted {
			t.Fatalf("the discharge is %+v", s.Error)
		}
	}
	modify(fromIn, "x-undone", true)
	modify(fromIn+1, "x-job", false)
	w.ready("jobs", 2)
	for i, from := range []string{"jobs", "out"} {
		r := w.receiverOn(w.session(), from, amqp.ReceiverOptions{Credit: 2})
		for _, job := range []int{2 * i, 2*i + 1} {
			if got := w.expectBody(r, job).Annotations; got["x-job"] != fmt.Sprint(job) || got["x-undone"] != nil {
				t.Errorf("job %d has the annotations %v", job, got)
			}
		}
	}
}

func TestTooManyAnnotationsAreLeftOutWithAMark(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("dead", nil)
	b.stock("q", 1, map[string]any{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	many := amqp.Annotations{}
	for i := range 100 {
		many[fmt.Sprint("x-", i)] = "many"
	}
	s := b.session()
	r := b.receiverOn(s, "q", amqp.ReceiverOptions{})
	b.check(r.ModifyMessage(b.ctx, b.expectBody(r, 0), &amqp.ModifyMessageOptions{UndeliverableHere: true, Annotations: many}))
	got := b.expectBody(b.receiverOn(s, "dead", amqp.ReceiverOptions{}), 0).Annotations
	marked := got["x-omitted-annotations"]
	if maps.DeleteFunc(got, func(_, v any) bool { return v != "many" }); len(got) != 64 || marked != true {
		t.Errorf("%d annotations are kept, and the mark is %v", len(got), marked)
	}
}

func TestAnnotationsAreBoundedAndGoWithTheirMessages(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	large := strings.Repeat("x", queue.AnnotationsMax*2/3)
	for _, name := range []string{"purged", "deleted", "kept"} {
		b.stock(name, 1, nil)
		r := b.receiverOn(b.session(), name, amqp.ReceiverOptions{Credit: 1})
		b.annotate(r, b.expectBody(r, 0), amqp.Annotations{"x-a": large, "x-step": "first"})
		m := b.expectBody(r, 0)
		if m.Annotations["x-a"] != large || m.Annotations["x-omitted-annotations"] != nil {
			t.Error("an annotation that fits is left out")
		}
		b.annotate(r, m, amqp.Annotations{"x-b": large, "x-trace": large + large, "x-why": "no stock"})
		got := b.expectBody(r, 0).Annotations
		if got["x-a"] != nil || got["x-b"] != large || got["x-trace"] != nil || got["x-why"] != "no stock" || got["x-step"] != "first" || got["x-omitted-annotations"] != true {
			t.Errorf("the annotations are %.20v", got)
		}
		b.check(r.Close(b.ctx))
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
