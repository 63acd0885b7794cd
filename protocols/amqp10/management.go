package amqp10

import (
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// RabbitMQ's clients declare their topology over two links of one name, whose address is
// managementAddress. One carries requests in the style of HTTP, and the other the replies. This
// file has the links, and topology.go serves the requests.

const (
	// requestMax bounds a request, as the usual frame size bounds a declaration in 0-9-1.
	requestMax        = 128 << 10
	repliesWaitingMax = 16 << 10
)

// These are the descriptors of a reply's sections.
const (
	propertiesSection            = 0x73
	applicationPropertiesSection = 0x74
	valueSection                 = 0x77
)

// replies is the broker's end of the link that carries the replies.
type replies struct {
	l       *link
	credit  linkCredit
	waiting [][]byte
	bytes   int // total size of the waiting replies
}

func (l *link) attachManagement(a *wire.Attach) error {
	if a.Role == wire.Sender {
		l.acceptInbound(a, l.takeRequest)
		return nil
	}
	l.accept(&wire.Attach{
		Role: wire.Sender, SendMode: wire.SendSettled, ReceiveMode: wire.ReceiveFirst, Source: a.Source, Target: a.Target,
		InitialDeliveryCount: wire.Some(0), Properties: a.Properties,
	}, &replies{l: l})
	return nil
}

// partner returns the end of the link on which this link's requests are answered, or nil.
func (l *link) partner() *replies {
	for _, other := range l.s.links {
		if r, ok := other.end.(*replies); ok && other.name == l.name && !other.silent {
			return r
		}
	}
	return nil
}

func (l *link) takeRequest(payload []byte) error {
	c, r := l.s.c, l.partner()
	var request message.Sections
	switch {
	case r == nil:
		return raise(wire.PreconditionFailed, "a request needs a link of the same name that receives from %s", managementAddress)
	case r.bytes > repliesWaitingMax:
		return raise(wire.ResourceLimitExceeded, "the link for the replies has no credit")
	case len(payload) > requestMax:
		return raise(wire.MessageSizeExceeded, "a request can have at most %d bytes", requestMax)
	}
	if err := request.Parse(payload); err != nil {
		return raise(wire.DecodeError, "%v", err)
	}
	answer, err := c.manage(string(request.Subject), string(request.To), request.Value)
	if err != nil {
		e := explain(err)
		if isBrokers(e) {
			return err
		}
		if isForbidden(err) {
			// RabbitMQ ends the session, and its clients turn that into their security exceptions.
			return sessionError{e}
		}
		answer = reply{statusOf(err, e), amqptype.AppendString(nil, validText(e.Description))}
	}
	encoded := answer.encode(request.MessageID)
	r.waiting, r.bytes = append(r.waiting, encoded), r.bytes+len(encoded)
	r.transmit()
	return c.out.Await()
}

type reply struct {
	status string
	body   []byte // an encoded value; nil is null
}

func (r reply) encode(requestID amqptype.Value) []byte {
	b, mark := amqptype.Begin(amqptype.AppendDescriptor(nil, propertiesSection))
	b = amqptype.AppendNull(amqptype.AppendNull(amqptype.AppendNull(b))) // message-id, user-id and to
	b = amqptype.AppendNull(amqptype.AppendString(b, r.status))          // subject and reply-to
	b = amqptype.EndFields(requestID.AppendTo(b), mark)
	b, mark = amqptype.Begin(amqptype.AppendDescriptor(b, applicationPropertiesSection))
	b = amqptype.EndMap(appendText(b, "http:response", "1.1"), mark)
	b = amqptype.AppendDescriptor(b, valueSection)
	if r.body == nil {
		return amqptype.AppendNull(b)
	}
	return append(b, r.body...)
}

// transmit sends the replies that have credit.
func (r *replies) transmit() {
	s := r.l.s
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(r.waiting) > 0 && r.credit.left > 0 {
		r.credit.spend()
		s.transmitSettled(r.l, r.waiting[0])
		r.bytes -= len(r.waiting[0])
		r.waiting[0], r.waiting = nil, r.waiting[1:]
	}
}

func (r *replies) flow(f *wire.Flow) error {
	r.credit.grant(f)
	r.transmit()
	if f.Drain {
		r.credit.count, r.credit.left = r.credit.count+r.credit.left, 0
	}
	if f.Drain || f.Echo {
		r.l.s.sendFlow(wire.Flow{
			Handle: wire.Some(r.l.handle), DeliveryCount: wire.Some(r.credit.count), LinkCredit: wire.Some(r.credit.left), Drain: f.Drain,
		})
	}
	return nil
}

// recheck has nothing to check, because each request is checked.
func (r *replies) recheck() error { return nil }

func (r *replies) release(queue.Why) {
	s := r.l.s
	r.waiting = nil
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropStalled(r.l)
	s.sendStalled()
}
