package amqpclient

import (
	"bytes"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// Sent is a message that was published on a channel with confirms.
type Sent struct {
	Exchange, RoutingKey, Properties, Body []byte
	Outcome                                Outcome

	isReturned bool // the message was returned, and its confirm has not arrived yet
}

// Outcome is what the broker has done with a published message.
type Outcome uint8

const (
	Unconfirmed Outcome = iota
	Taken
	Nacked
	Returned // the message reached no queue
)

// AwaitConfirms sets the outcomes of the messages that were published since its last call, in
// order. next returns the channel's next event. After an error from next, the outcomes that were
// already set are still valid.
func (ch *Channel) AwaitConfirms(sent []Sent, next func() (Event, error)) error {
	first := ch.published + 1
	ch.published += uint64(len(sent))
	for open := 0; open < len(sent); { // all messages before the index open have an outcome
		e, err := next()
		if err != nil {
			return err
		}
		var tag uint64
		var isMultiple bool
		outcome := Taken
		switch m := e.Method.(type) {
		case *wire.BasicAck:
			tag, isMultiple = m.DeliveryTag, m.Multiple
		case *wire.BasicNack:
			tag, isMultiple, outcome = m.DeliveryTag, m.Multiple, Nacked
		case *wire.BasicReturn:
			markReturned(sent[open:], m, &e)
		}
		if tag < first || tag > ch.published {
			continue
		}
		last := int(tag - first)
		for i := last; i >= open && (i == last || isMultiple); i-- {
			switch s := &sent[i]; {
			case s.Outcome != Unconfirmed:
			case s.isReturned:
				s.Outcome = Returned
			default:
				s.Outcome = outcome
			}
		}
		for open < len(sent) && sent[open].Outcome != Unconfirmed {
			open++
		}
	}
	return nil
}

// markReturned finds the message that a return refers to. A return has no tag, and precedes its
// confirm. Identical messages are interchangeable. If the broker has changed the address or the
// properties, all candidates count as returned, so that none is lost.
func markReturned(sent []Sent, m *wire.BasicReturn, e *Event) {
	var sameBody, sameAddress []*Sent
	for i := range sent {
		s := &sent[i]
		switch {
		case s.Outcome != Unconfirmed || s.isReturned || !bytes.Equal(s.Body, e.Body):
		case !bytes.Equal(s.RoutingKey, m.RoutingKey) || !bytes.Equal(s.Exchange, m.Exchange):
			sameBody = append(sameBody, s)
		case !bytes.Equal(s.Properties, e.Properties):
			sameAddress = append(sameAddress, s)
		default:
			s.isReturned = true
			return
		}
	}
	if len(sameAddress) == 0 {
		sameAddress = sameBody
	}
	for _, s := range sameAddress {
		s.isReturned = true
	}
}
