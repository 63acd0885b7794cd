package history

import (
	"strings"
	"time"

	amqp10 "github.com/Azure/go-amqp"
)

func (v *visit) session10() (*amqp10.Session, error) {
	socket, err := v.dial(v.node.AMQP)
	if err != nil {
		return nil, err
	}
	conn, err := amqp10.NewConn(v.ctx, socket, &amqp10.ConnOptions{
		SASLType: amqp10.SASLTypePlain(v.user, v.user), IdleTimeout: 12 * time.Second, ContainerID: v.name,
	})
	if err != nil {
		return nil, err
	}
	return conn.NewSession(v.ctx, nil)
}

// addressOf often returns the plain name, which means the same whoever subscribes to it by MQTT.
func (v *visit) addressOf(queue string) string { return pick(v.rand, "/queues/", "") + queue }

func send(v *visit) error {
	session, err := v.session10()
	if err != nil {
		return err
	}
	address := v.addressOf(v.flow.name)
	if v.flow.name == everyFlow {
		address = "/exchanges/" + everyFlow + "/" + everyFlow
	}
	link, err := session.NewSender(v.ctx, address, nil)
	for err == nil && v.goesOn() {
		m := v.compose()
		out := amqp10.NewMessage(m.body())
		out.Header = &amqp10.MessageHeader{Durable: !m.transient, Priority: m.priority}
		var receipt amqp10.SendReceipt
		if receipt, err = link.SendWithReceipt(v.ctx, out, nil); err != nil {
			return err
		}
		var outcome amqp10.DeliveryState
		outcome, err = receipt.Wait(v.ctx)
		if _, isAccepted := outcome.(*amqp10.StateAccepted); isAccepted {
			v.confirm(m)
		}
	}
	return err
}

func receive(v *visit) error {
	session, err := v.session10()
	if err != nil {
		return err
	}
	address, options := v.addressOf(v.from), amqp10.ReceiverOptions{Credit: pick[int32](v.rand, 1, 8, 100)}
	if v.flow.isSubscription() && v.user != restricted { // that user has no right to amq.topic
		address, options.Name = v.flow.boundKey(), strings.TrimPrefix(v.from, subscriptionPrefix)+"|global"
		options.SourceDurability, options.SourceCapabilities = amqp10.DurabilityUnsettledState, []string{"topic", "shared", "global"}
		if v.flow.has("selector") {
			options.Filters = []amqp10.LinkFilter{amqp10.NewSelectorFilter(selector)}
		}
	}
	isConfirmed := v.rand.IntN(2) == 0
	if isConfirmed { // the broker answers an outcome when that is on disk
		options.SettlementMode = amqp10.ReceiverSettleModeSecond.Ptr()
	}
	link, err := session.NewReceiver(v.ctx, address, &options)
	for err == nil {
		var in *amqp10.Message
		stop := v.watchWaiting()
		in, err = link.Receive(v.ctx, nil)
		if stop(); err != nil {
			return err
		}
		if in.Properties != nil {
			v.checkUserID(string(in.Properties.UserID))
		}
		m := v.take(in.GetData(), in.Header != nil && in.Header.FirstAcquirer)
		switch v.workOrFail(m, in.Header) {
		case accept:
			if err = link.AcceptMessage(v.ctx, in); err == nil && isConfirmed {
				v.settle(m)
			}
		case giveBack:
			err = link.ReleaseMessage(v.ctx, in)
		case fail:
			err = link.ModifyMessage(v.ctx, in, &amqp10.ModifyMessageOptions{DeliveryFailed: true})
		case reject:
			err = link.RejectMessage(v.ctx, in, nil)
		}
	}
	return err
}

// workOrFail fails every sixteenth message of a subscription until the broker makes it wait. It
// then accepts the message, because longer pauses would exceed promptLimit.
func (v *visit) workOrFail(m *message, h *amqp10.MessageHeader) verdict {
	if m == nil || m.number%16 != 0 || !v.flow.isSubscription() || v.flow.has("retry") || v.writing.Err() != nil {
		return v.work(m)
	}
	decided := accept
	if h.DeliveryCount < 10 {
		decided = fail
	}
	v.noteAnswer(m, decided)
	return decided
}
