package main

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/Azure/go-amqp"
	"github.com/rabbitmq/amqp091-go"
)

var checks = []struct {
	name string
	run  func(*scene)
}{
	{"a message keeps its sections and their types", sections},
	{"a message of many frames comes whole", large},
	{"a released message comes again before the next one", released},
	{"rejected and undeliverable messages become dead letters", deadLetters},
	{"a failed delivery is counted", failed},
	{"a detached link gives its messages back", detached},
	{"a drain is answered after the messages that are ready", drain},
	{"a link that sends settled needs no outcome", presettled},
	{"a stream is read from an offset", streamOffset},
	{"a missing queue refuses the link and spares the session", missing},
	{"a deleted queue detaches its link", deleted},
	{"a dynamic source takes replies", dynamic},
}

func sections(s *scene) {
	q := s.queue("q", 0, nil)
	sent := &amqp.Message{
		Header:      &amqp.MessageHeader{Durable: true, Priority: 4},
		Annotations: amqp.Annotations{"x-note": "kept"},
		Properties: &amqp.MessageProperties{
			MessageID: uint64(7), CorrelationID: amqp.UUID{1, 2}, Subject: new("subject"), GroupID: new("group"),
			CreationTime: new(time.UnixMilli(1700000000123)),
		},
		ApplicationProperties: map[string]any{"small": int8(-1), "wide": uint64(1 << 63), "text": "ü"},
		Value:                 []any{"list", int32(1)},
	}
	s.send(q, sent)
	got := must(s.receiver(q, amqp.ReceiverOptions{}).Receive(s.ctx, nil))
	bare := func(m *amqp.Message) string {
		p := m.Properties
		return fmt.Sprintf("%#v %#v %s %s %d %#v %#v", p.MessageID, p.CorrelationID, *p.Subject, *p.GroupID, p.CreationTime.UnixMilli(), m.ApplicationProperties, m.Value)
	}
	equal("whether the bare message is "+bare(got), bare(got) == bare(sent), true)
	equal("the annotation", got.Annotations["x-note"], "kept")
	equal("the routing key", got.Annotations["x-routing-key"], s.prefix+"q")
	equal("durable and first-acquirer", []bool{got.Header.Durable, got.Header.FirstAcquirer}, []bool{true, true})
}

func large(s *scene) {
	q, body := s.queue("q", 0, nil), strings.Repeat("0123456789", 200_000)
	s.send(q, amqp.NewMessage([]byte(body)))
	s.expect(s.receiver(q, amqp.ReceiverOptions{}), body)
}

func released(s *scene) {
	r := s.receiver(s.queue("q", 2, nil), amqp.ReceiverOptions{Credit: -1})
	succeed(r.IssueCredit(1))
	succeed(r.ReleaseMessage(s.ctx, s.expect(r, 0)))
	succeed(r.IssueCredit(2))
	header := s.expect(r, 0).Header
	equal("first-acquirer and delivery-count", []any{header.FirstAcquirer, header.DeliveryCount}, []any{false, 0})
	s.expect(r, 1)
}

func deadLetters(s *scene) {
	dead := s.receiver(s.queue("dead", 0, nil), amqp.ReceiverOptions{Credit: 2})
	args := amqp091.Table{"x-queue-type": "quorum", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": s.prefix + "dead"}
	r := s.receiver(s.queue("q", 2, args), amqp.ReceiverOptions{Credit: 2})
	succeed(r.RejectMessage(s.ctx, s.expect(r, 0), nil))
	equal("the reason", s.expect(dead, 0).Annotations["x-first-death-reason"], "rejected")
	succeed(r.ModifyMessage(s.ctx, s.expect(r, 1), &amqp.ModifyMessageOptions{UndeliverableHere: true, Annotations: amqp.Annotations{"x-why": "no stock"}}))
	equal("the annotation", s.expect(dead, 1).Annotations["x-why"], "no stock")
}

func failed(s *scene) {
	r := s.receiver(s.queue("q", 1, amqp091.Table{"x-queue-type": "quorum"}), amqp.ReceiverOptions{})
	for count := range 3 {
		m := s.expect(r, 0)
		equal("delivery-count", m.Header.DeliveryCount, count)
		succeed(r.ModifyMessage(s.ctx, m, &amqp.ModifyMessageOptions{DeliveryFailed: true}))
	}
}

func detached(s *scene) {
	q := s.queue("q", 3, nil)
	first := s.receiver(q, amqp.ReceiverOptions{Credit: 3})
	succeed(first.AcceptMessage(s.ctx, s.expect(first, 0)))
	s.expect(first, 1)
	succeed(first.Close(s.ctx))
	second := s.receiver(q, amqp.ReceiverOptions{Credit: 3})
	equal("first-acquirer", s.expect(second, 1).Header.FirstAcquirer, false)
	s.expect(second, 2)
}

func drain(s *scene) {
	r := s.receiver(s.queue("q", 2, nil), amqp.ReceiverOptions{Credit: -1})
	succeed(r.IssueCredit(5))
	s.expect(r, 0)
	succeed(r.DrainCredit(s.ctx, nil))
	equal("whether the second message has come", r.Prefetched() != nil, true)
}

func presettled(s *scene) {
	q := s.queue("q", 2, nil)
	r := s.receiver(q, amqp.ReceiverOptions{Credit: 2, RequestedSenderSettleMode: amqp.SenderSettleModeSettled.Ptr()})
	s.expect(r, 0)
	s.expect(r, 1)
	succeed(r.Close(s.ctx))
	s.send(q, amqp.NewMessage([]byte("next")))
	s.expect(s.receiver(q, amqp.ReceiverOptions{}), "next")
}

func streamOffset(s *scene) {
	q := s.queue("q", 4, amqp091.Table{"x-queue-type": "stream"})
	for start, from := range map[any]int{"first": 0, uint64(2): 2} {
		r := s.receiver(q, amqp.ReceiverOptions{Credit: 5, Filters: []amqp.LinkFilter{amqp.NewLinkFilter("rabbitmq:stream-offset-spec", 0, start)}})
		for i := from; i < 4; i++ {
			equal("the offset", s.expect(r, i).Annotations["x-stream-offset"], i)
		}
	}
}

func conditionOf(err error) amqp.ErrCond {
	if e, ok := errors.AsType[*amqp.Error](err); ok {
		return e.Condition
	}
	panic(fmt.Sprint("the error has no condition: ", err))
}

func missing(s *scene) {
	_, err := s.session.NewReceiver(s.ctx, "/queues/"+s.prefix+"missing", nil)
	equal("the condition", conditionOf(err), amqp.ErrCondNotFound)
	s.expect(s.receiver(s.queue("q", 1, nil), amqp.ReceiverOptions{}), 0)
}

func deleted(s *scene) {
	r := s.receiver(s.queue("q", 0, nil), amqp.ReceiverOptions{})
	must(s.old.QueueDelete(s.prefix+"q", false, false, false))
	_, err := r.Receive(s.ctx, nil)
	equal("the condition", conditionOf(err), amqp.ErrCondResourceDeleted)
}

func dynamic(s *scene) {
	r := s.receiver("", amqp.ReceiverOptions{DynamicAddress: true, SourceExpiryPolicy: amqp.ExpiryPolicyLinkDetach, SourceCapabilities: []string{"temporary-queue"}})
	s.send(r.Address(), amqp.NewMessage([]byte("reply")))
	s.expect(r, "reply")
}
