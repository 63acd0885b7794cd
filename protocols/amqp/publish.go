package amqp

import (
	"context"
	"encoding/binary"

	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/quota"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// publication is a message with the arguments of its basic.publish.
type publication struct {
	message.Published
	ch        *channel
	mandatory bool
}

// content is the message that a channel is receiving: a method, a header and a body.
type content struct {
	state      contentState
	mandatory  bool
	names      []byte // a copy of the exchange and routing key, because their frame is gone when the body arrives
	exchange   int    // length of the exchange's name in names
	properties []byte
	left       uint64 // body bytes that are still expected
	body       []byte // the received part of a body that spans several frames
	reserved   int    // bytes of the body in connection.reserved
}

type contentState uint8

const (
	contentNone   contentState = iota
	contentHeader              // the header frame is expected next
	contentBody                // a body frame is expected next
)

const (
	propertiesKept = 4 << 10 // a properties buffer up to this size is reused for the next message
	// unfinishedMax limits a connection's partly received messages, as a multiple of the maximum
	// message size.
	unfinishedMax = 8
)

func (t *content) reset() {
	t.state = contentNone
	budget.Recycle(t.body)
	t.body = nil
	if cap(t.properties) > propertiesKept {
		t.properties = nil
	}
}

// forgetContent discards the message that is being received.
func (ch *channel) forgetContent() {
	ch.c.unfinished -= len(ch.content.body)
	ch.content.reset()
	if c := ch.c; ch.content.reserved > 0 {
		c.reserved, ch.content.reserved = c.reserved-ch.content.reserved, 0
		c.countReceived()
	}
}

func (ch *channel) publish(args []byte) error {
	var m wire.BasicPublish
	if err := m.Decode(args); err != nil {
		return err
	}
	if m.Immediate {
		return raise(wire.NotImplemented, "immediate=true")
	}
	t := &ch.content
	t.names = append(append(t.names[:0], m.Exchange...), m.RoutingKey...)
	t.exchange, t.mandatory, t.state = len(m.Exchange), m.Mandatory, contentHeader
	return nil
}

func (ch *channel) contentHeader(payload []byte) error {
	t := &ch.content
	if t.state != contentHeader {
		return raise(wire.UnexpectedFrame, "expected a %s, got a content header", t.due())
	}
	h, err := wire.ParseHeader(payload)
	switch {
	case err != nil:
		return err
	case h.Class != wire.ClassBasic:
		return raise(wire.UnexpectedFrame, "expected a content header for class %d, got one for class %d instead", wire.ClassBasic, h.Class)
	case h.Weight != 0:
		return raise(wire.FrameErrorCode, "the content header's weight must be 0, not %d", h.Weight)
	case h.BodySize > uint64(ch.c.s.limits.MessageMax):
		return raise(wire.PreconditionFailed, "message size %d is larger than configured max size %d", h.BodySize, ch.c.s.limits.MessageMax)
	}
	t.left = h.BodySize
	if t.left == 0 {
		t.state = contentNone
		return ch.published(h.Properties, nil)
	}
	t.properties = append(t.properties[:0], h.Properties...)
	t.state = contentBody
	return nil
}

// due names the frame that must come next.
func (t *content) due() string {
	if t.state == contentBody {
		return "body frame"
	}
	return "method"
}

// contentBody handles a body frame. A body that comes in one frame is not copied before it is
// stored.
func (ch *channel) contentBody(payload []byte) error {
	t := &ch.content
	switch {
	case t.state == contentHeader:
		return raise(wire.UnexpectedFrame, "expected a content header, got a body frame")
	case t.state != contentBody:
		return raise(wire.UnexpectedFrame, "expected a method, got a body frame")
	case uint64(len(payload)) > t.left:
		return raise(wire.FrameErrorCode, "a body frame has %d bytes, but only %d bytes of the declared body size remain", len(payload), t.left)
	}
	t.left -= uint64(len(payload))
	body := payload
	if t.left > 0 || len(t.body) > 0 {
		if l := unfinishedMax * ch.c.s.limits.MessageMax; ch.c.unfinished+len(payload) > l {
			return raise(wire.ResourceError, "partially sent messages on this connection exceed %d bytes; send fewer large messages at once", l)
		}
		if err := ch.growBody(len(payload)); err != nil {
			return err
		}
		ch.c.unfinished += len(payload)
		t.body = append(t.body, payload...)
		body = t.body
	}
	if t.left > 0 {
		return nil
	}
	err := ch.published(t.properties, body)
	ch.forgetContent()
	return err
}

// published handles a completely received message.
func (ch *channel) published(properties, body []byte) error {
	c, t := ch.c, &ch.content
	if err := c.AwaitPublishDelay(); err != nil {
		return err
	}
	c.Charge(quota.Produce, len(t.names)+len(properties)+len(body))
	properties, err := ch.checkProperties(message.WithoutSections(properties))
	if err != nil {
		c.s.countRefused(1)
		return err
	}
	m := publication{ch: ch, mandatory: t.mandatory, Published: message.Published{
		Exchange: t.names[:t.exchange], RoutingKey: t.names[t.exchange:], Properties: properties, Body: body,
	}}
	to := &c.route
	defer func() { to.Message.Body = nil }() // an idle connection must not hold on to a large body
	if err := c.findRoute(&m); err != nil {
		c.s.countRefused(1)
		return err
	}
	c.s.counts.published.Add(1)
	ch.countPublished(&m, to)
	switch {
	case ch.tx != nil: // this routing only validates the message; the commit routes it again
		return ch.publishInTx(&m)
	case m.mandatory && c.s.o.Router.IsUnroutable(to):
		ch.sendBack(&to.Message)
		if err := c.out.Await(); err != nil { // stop reading from a client that does not read its returns
			return err
		}
	}
	ch.beforePublish(to)
	err = ch.handOn(&m, to)
	if len(to.Queues) == 0 && to.Version == nil && !m.mandatory {
		c.s.countUnroutable(topic.Dropped, 1)
		c.s.countUnbound(exchange.ExpectsQueue(&m.Published))
	}
	return err
}

// checkProperties checks user-id and expiration, resolves a direct reply-to, and returns the
// properties to publish.
func (ch *channel) checkProperties(raw []byte) ([]byte, error) {
	if len(raw) < 2 || binary.BigEndian.Uint16(raw)&(message.FlagUserID|message.FlagExpiration|message.FlagReplyTo) == 0 {
		return raw, nil
	}
	c, p := ch.c, &ch.c.properties
	if err := p.Parse(raw); err != nil {
		return nil, err
	}
	if err := c.CheckProperties(p); err != nil {
		return nil, raise(wire.PreconditionFailed, "%v", err)
	}
	if p.Has(message.FlagReplyTo) && string(p.ReplyTo) == replyToName {
		return ch.addressReplies()
	}
	return raw, nil
}

// findRoute routes a message into c.route. The route keeps its version only if it may be outdated,
// in which case the commit must check it.
func (c *connection) findRoute(m *publication) error {
	router, to := c.s.o.Router, &c.route
	err := router.Route(c.vhost, &m.Published, to)
	if c.s.o.Store.IsFollowing() {
		if err == nil && !to.Missed && (!m.mandatory || !router.IsUnroutable(to)) {
			return nil
		}
		// Another node may have just told the client that the exchange, binding or queue exists.
		if err := router.CatchUp(context.Background()); err != nil {
			return err
		}
		err = router.Route(c.vhost, &m.Published, to)
	}
	to.Version = nil
	return err
}

// sendBack returns an unroutable mandatory message. Its confirm, if one is due, comes later.
func (ch *channel) sendBack(m *message.Published) {
	ch.c.s.countUnroutable(topic.Told, 1)
	ch.c.s.counts.returned.Add(1)
	r := wire.BasicReturn{ReplyCode: uint16(wire.NoRoute), ReplyText: []byte(wire.NoRoute.String()), Exchange: m.Exchange, RoutingKey: m.RoutingKey}
	ch.out.Lock()
	defer ch.out.Unlock()
	if !ch.silent {
		b := r.AppendFrame(ch.c.out.Begin(), ch.id)
		ch.c.out.End(wire.AppendContent(b, ch.id, m.Properties, m.Body, ch.c.frameMax))
	}
}
