package amqp10

import (
	"strings"
	"testing"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

func TestDirectRepliesNeedNoRightAndEndWithTheirLink(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.permit("ann", "", "", "")
	requester, responder := b.begin(b.dialAs("ann")), b.dial()
	o := amqp.ReceiverOptions{DynamicAddress: true, RequestedSenderSettleMode: amqp.SenderSettleModeSettled.Ptr()}
	_, err := requester.NewReceiver(b.ctx, "", &o)
	b.refused(err, wire.UnauthorizedAccess)
	o.SourceCapabilities = []string{"rabbitmq:volatile-queue"}
	r, err := requester.NewReceiver(b.ctx, "", &o)
	if b.check(err); !strings.HasPrefix(r.Address(), "/queues/amq.rabbitmq.reply-to.") {
		t.Fatalf("the address is %q", r.Address())
	}
	m := b.managing(responder, 2)
	if got := m.ask("GET", r.Address(), nil, "200").(entries); got["consumer_count"] != uint32(1) {
		t.Errorf("the queue is %v", got)
	}
	b.check(b.sender(b.begin(responder), r.Address()).Send(b.ctx, amqp.NewMessage([]byte("answer")), nil))
	b.expectBody(r, "answer")
	_, err = b.begin(responder).NewReceiver(b.ctx, r.Address(), nil)
	b.refused(err, wire.ResourceLocked)
	b.check(r.Close(b.ctx))
	m.ask("GET", r.Address(), nil, "404")
}

func TestDirectRepliesHaveALimitOfTheirOwn(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.check(b.router.Policies().SetLimit(b.ctx, policy.Holder{Name: "/"}, policy.MaxQueues, 1))
	b.permit("ann", "", "", "")
	conn := b.dialAs("ann")
	s := b.begin(conn)
	attach := func() (*amqp.Receiver, error) {
		return s.NewReceiver(b.ctx, "", &amqp.ReceiverOptions{DynamicAddress: true, SourceCapabilities: []string{capabilityVolatile}})
	}
	first, err := attach()
	b.check(err)
	b.declare("the only place is free", nil)
	for range replyLinksMax - 1 {
		_, err = attach()
		b.check(err)
	}
	former := s
	s = b.begin(conn) // another session has no places of its own
	_, err = attach()
	b.refused(err, wire.ResourceLimitExceeded)
	b.check(first.Close(b.ctx))
	_, err = attach()
	b.check(err)
	b.check(former.Close(b.ctx))
	_, err = attach()
	b.check(err)
	_, err = b.session().NewSender(b.ctx, "second", nil)
	b.refused(err, wire.ResourceLimitExceeded)
}
