package amqp10

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"strings"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// drawName generates a unique random name.
func drawName(prefix string) string {
	var b [16]byte
	rand.Read(b[:]) // crypto/rand does not fail
	return prefix + base64.RawURLEncoding.EncodeToString(b[:])
}

// declare declares a queue in the connection's vhost, if the client has the permission.
func (c *connection) declare(d queue.Declaration) (queue.Status, error) {
	d.Namespace, d.Owner, d.Topics = c.vhost, c.owner, &c.declared
	if err := c.srv.o.Queues.AllowDeclare(c.Rights(), &d); err != nil {
		return queue.Status{}, err
	}
	c.hasOwn = c.hasOwn || d.Exclusive && !d.Passive
	return c.srv.o.Queues.Declare(c.Waits, d)
}

// findQueue checks that the queue of an address exists, and declares it if the address says so.
// Another connection's exclusive queue counts, because everyone may publish to it.
func (c *connection) findQueue(a address, why queue.Purpose) error {
	_, err := c.srv.o.Queues.Find(c.vhost, a.key, c.owner)
	if a.declares && errtype.Is[*topic.UnknownError](err) {
		_, err = c.declare(c.declarationOf(a, why))
	}
	if errtype.Is[*topic.UnknownError](err) && c.srv.o.Router.IsReplyAddress(c.Rights(), c.vhost, a.key) {
		return nil // a server attaches to the reply-to of an MQTT caller
	}
	if errtype.Is[*queue.LockedError](err) || errtype.Is[*queue.InequivalentError](err) {
		return nil
	}
	return err
}

// sourceQueue returns the queue that a receiver reads. A dynamic source gets a queue that ends with
// the link. The caller checks the permission to consume.
func (l *link) sourceQueue(src *wire.Source, sel *selection) (name string, err error) {
	if asksForReplies(src) {
		return l.declareReplyQueue()
	}
	if src.Dynamic {
		return l.declareOwnQueue(&src.Terminus, queue.ForLink)
	}
	c := l.s.c
	n := naming{text: src.Address, kind: kindOfTerminus(&src.Terminus), isSource: true}
	if n.kind == unsaid && sel.streamOnly != "" { // no subscription can be read as a stream
		n.kind = saysQueue
	}
	a, err := c.resolve(n, unseen)
	switch {
	case err != nil:
		return "", err
	case !a.isQueue() && (isDurable(src) || isShared(src)):
		return l.openSubscription(a, src, sel)
	case !a.isQueue():
		return l.subscribe(a, src, sel)
	case a.declares:
		if err = c.checkNewSource(a, src, sel); err == nil {
			err = c.findQueue(a, queue.ForLink)
		}
		if err == nil {
			c.meetTopic(a)
			err = c.bindFeed(a)
		}
	}
	return a.key, err
}

func (c *connection) feedOf(a address) exchange.Binding {
	return exchange.Binding{Namespace: c.vhost, Source: topicExchange, Destination: a.key, Key: a.feed}
}

// bindFeed binds a queue to the topic in its name, if the broker declared the queue for that topic.
// Each receiver checks this, because a sender or a crash may have left the queue without its
// binding.
func (c *connection) bindFeed(a address) error {
	if a.feed == "" {
		return nil
	}
	o := &c.srv.o
	q, err := o.Queues.Find(c.vhost, a.key, c.owner)
	if err != nil || o.Router.IsBound(q.Topic()) {
		return nil // the attach reports the error
	}
	if queue.PurposeOf(q.Topic()) != queue.ForSubscription {
		return nil
	}
	if err := o.Router.AllowBinding(c.Waits, c.Rights(), c.feedOf(a)); errtype.Is[*access.RefusedError](err) && strings.Contains(a.key, "::") {
		// The name may be that of an ordinary queue, which needs no such permission.
		o.log.Warnf("connection %s: cannot bind the queue %.*q to the topic that its name refers to: %v", c.Name, nameShown, a.key, err)
		return nil
	} else if err != nil {
		return err
	}
	return o.Router.Bind(c.Waits, c.feedOf(a))
}

func (c *connection) declarationOf(a address, why queue.Purpose) queue.Declaration {
	if a.feed != "" {
		why = queue.ForSubscription
	}
	return queue.Declaration{Namespace: c.vhost, Name: a.key, Durable: true, Purpose: why}
}

// checkNewSource runs, for a missing queue, the checks that could refuse its receiver. A refusal
// then leaves no queue behind.
func (c *connection) checkNewSource(a address, src *wire.Source, sel *selection) error {
	queues, d := c.srv.o.Queues, c.declarationOf(a, queue.ForLink)
	if _, err := queues.Find(c.vhost, a.key, c.owner); !errtype.Is[*topic.UnknownError](err) {
		return nil
	}
	if err := queues.AllowDeclare(c.Rights(), &d); err != nil {
		return err
	}
	streams, err := queues.WouldStream(d, sel.arguments)
	browses, needs := src.DistributionMode == distributionCopy, access.Consume
	if streams || browses {
		needs = access.Read
	}
	return cmp.Or(queues.Allow(c.Rights(), needs, a.key), err, sel.checkFor(a.key, streams, browses))
}

// subscribe binds the link's own queue to an exchange.
func (l *link) subscribe(a address, src *wire.Source, sel *selection) (name string, err error) {
	if name, err = l.declareOwnQueue(&src.Terminus, queue.ForSubscription); err != nil {
		return "", err
	}
	c := l.s.c
	b := exchange.Binding{Namespace: c.vhost, Source: a.exchange, Destination: name, Key: a.key}
	if b.Arguments, err = sel.moveToBinding(message.Sender{Connection: c.owner}); err != nil {
		return "", err
	}
	if err := c.srv.o.Router.AllowBinding(c.Waits, c.Rights(), b); err != nil {
		return "", err
	}
	l.binding = &b
	return name, c.srv.o.Router.Bind(c.Waits, b)
}

// declareOwnQueue declares the exclusive queue that ends with the link.
func (l *link) declareOwnQueue(t *wire.Terminus, why queue.Purpose) (name string, err error) {
	if t.Dynamic && t.Address != "" {
		return "", raise(wire.InvalidField, "a dynamic terminus must not have an address")
	}
	prefix := drawnPrefix
	if why == queue.ForSubscription {
		prefix += "jms." // so that a policy can distinguish it from temporary queues
	}
	name = drawName(prefix)
	if _, err := l.s.c.declare(queue.Declaration{Name: name, Exclusive: true, ServerNamed: true, Purpose: why}); err != nil {
		return "", err
	}
	l.ownQueue = name
	return name, nil
}

// deleteOwnQueue deletes the link's queue when the link ends and its connection stays open.
func (l *link) deleteOwnQueue() {
	c, name := l.s.c, l.ownQueue
	if name == "" {
		return
	}
	l.ownQueue = ""
	if topic.IsReplyName(name) {
		c.replyLinks--
	}
	if _, err := c.srv.o.Queues.Delete(c.Waits, c.vhost, name, c.owner, false, false); err != nil {
		c.srv.o.log.Warnf("connection %s: cannot delete queue '%s' until the connection closes: %v", c.Name, name, err)
	}
}
