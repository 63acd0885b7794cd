package amqp10

import (
	"cmp"
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A durable or shared subscription of JMS is a queue with a binding. The queue's name says whose
// subscription it is, and its arguments hold its definition, so no other state exists.
//
// A link declares the queue, consumes, and only then binds. A queue is replaced only while it has
// no consumer, so the binding cannot reach the queue of a subscription that another link has
// changed.

// subscription is the durable or shared subscription that a link reads.
type subscription struct {
	subscriptionID
	definition
	// recovered means that the attach had no source. Such a link creates and changes nothing.
	recovered bool
	queue     *queue.Queue // the queue with the subscription's name; its definition is checked before it is read
}

// errReplaced means that the queue of a subscription was deleted, and the attach must be retried.
var errReplaced = raise(wire.ResourceLocked, "other clients keep changing the subscription; try again")

// isDurable reports whether a source asks to outlive its link.
func isDurable(src *wire.Source) bool { return src.Durable > 0 || src.ExpiryPolicy == "never" }

func isShared(src *wire.Source) bool { return slices.Contains(src.Capabilities, capabilityShared) }

// recoverSubscription handles an attach without a source, by using the source of the durable
// subscription with the link's name. JMS unsubscribes by closing such a link.
func (l *link) recoverSubscription(a *wire.Attach) error {
	c := l.s.c
	id := l.subscriptionID(slices.Contains(a.Desired, capabilityGlobal), a.Desired)
	name := id.queueName()
	if err := c.srv.o.Queues.Allow(c.Rights(), access.Consume, name); err != nil && !c.mayUnsubscribe(name) {
		return err
	}
	q, err := c.srv.o.Queues.Find(c.vhost, name, c.owner)
	if errtype.Is[*topic.UnknownError](err) {
		return id.errUnknown()
	} else if err != nil {
		return err
	}
	d, ok := definitionOf(q.Topic())
	if !ok {
		return id.errUnknown()
	}
	l.subscription = &subscription{subscriptionID: id, definition: d, recovered: true, queue: q}
	a.Source = d.source(id)
	return nil
}

// describeSubscription gives the link the subscription and the binding that its source asks for.
func (l *link) describeSubscription(a address, src *wire.Source, sel *selection) (err error) {
	c, sub := l.s.c, l.subscription
	if sub == nil {
		d := definition{a.exchange, a.key, sel.selector, sel.sql, sel.noLocal, isShared(src)}
		sub = &subscription{subscriptionID: l.subscriptionID(d.shared, src.Capabilities), definition: d}
		sub.volatile, l.subscription = !isDurable(src), sub
	}
	switch {
	case sub.name == "":
		return raise(wire.InvalidField, "a durable or shared subscription needs a link name")
	case sub.client == "" && !sub.global:
		return raise(wire.InvalidField, "%v needs a client id, and the connection's container id is empty", sub.subscriptionID)
	case sub.shared && sub.noLocal:
		return raise(wire.NotImplemented, "a shared subscription cannot have the filter no-local")
	case sel.streamOnly != "":
		return raise(wire.PreconditionFailed, "the filter %s needs a stream, but a subscription is read as a queue", sel.streamOnly)
	}
	l.binding = &exchange.Binding{Namespace: c.vhost, Source: sub.exchange, Destination: sub.queueName(), Key: sub.key}
	l.binding.Arguments, err = sel.moveToBinding(message.Sender{Client: sub.client})
	return err
}

// openSubscription returns the queue of a durable or shared subscription, which it declares or
// replaces if needed. It checks the permissions and the binding first, so a refusal destroys
// nothing.
func (l *link) openSubscription(a address, src *wire.Source, sel *selection) (string, error) {
	if err := l.describeSubscription(a, src, sel); err != nil {
		return "", err
	}
	c, o, sub, name := l.s.c, &l.s.c.srv.o, l.subscription, l.binding.Destination
	if err := o.Router.CatchUp(c.Waits); err != nil { // the last consumer may have left another node
		return "", err
	}
	if err := cmp.Or(o.Queues.Allow(c.Rights(), access.Consume, name), o.Router.AllowReading(c.Rights(), *l.binding)); err != nil {
		return "", err
	}
	q, err := o.Queues.Find(c.vhost, name, c.owner)
	if !sub.recovered && (errtype.Is[*topic.UnknownError](err) || err == nil && q.Topic().Implicit != topic.Explicit) {
		q, err = l.declareSubscription()
	}
	if err != nil {
		return "", err
	}
	sub.queue = q
	switch has, ok := definitionOf(q.Topic()); {
	case !ok:
		return "", raise(wire.PreconditionFailed, "queue '%s' has the name of %v, but is not a subscription queue", name, sub.subscriptionID)
	case has == sub.definition:
		if sub.recovered || slices.ContainsFunc(o.Router.BindingsTo(q.Topic()), l.binding.Equals) {
			return name, nil
		}
		return name, l.allowBinding()
	case sub.recovered:
		return "", sub.errUnknown()
	case has.shared && !sub.shared:
		return "", raise(wire.PreconditionFailed, "%v is shared; unsubscribe first, or take another name", sub.subscriptionID)
	case sub.shared && !has.shared:
		return "", raise(wire.PreconditionFailed, "%v is not shared; unsubscribe first, or take another name", sub.subscriptionID)
	}
	if err := cmp.Or(o.Queues.Allow(c.Rights(), access.Create, name), l.allowBinding()); err != nil {
		return "", err
	}
	return "", cmp.Or(l.deleteSubscription("change its topic or filter"), errReplaced)
}

// allowBinding checks that the link's binding can be made.
func (l *link) allowBinding() error {
	c, router := l.s.c, l.s.c.srv.o.Router
	if err := router.AllowBinding(c.Waits, c.Rights(), *l.binding); err != nil {
		return err
	}
	return router.CheckBinding(c.Waits, *l.binding)
}

// declareSubscription declares the queue of the link's subscription. In a cluster, even a volatile
// subscription's queue is durable, because a transient queue would be deleted with its node while
// other nodes have consumers.
func (l *link) declareSubscription() (*queue.Queue, error) {
	c, sub, name := l.s.c, l.subscription, l.binding.Destination
	arguments, err := sub.arguments()
	if err = cmp.Or(err, l.allowBinding()); err != nil {
		return nil, err
	}
	d := queue.Declaration{Name: name, Durable: !sub.volatile || c.srv.o.Store.IsFollowing(), AutoDelete: sub.volatile, Arguments: arguments}
	d.Purpose = queue.ForSubscription
	if _, err := c.declare(d); err != nil {
		return nil, err
	}
	return c.srv.o.Queues.Find(c.vhost, name, c.owner)
}

// deleteSubscription deletes the queue of the link's subscription with its messages, unless the
// queue is in use. purpose is used in the error message.
func (l *link) deleteSubscription(purpose string) error {
	c, sub := l.s.c, l.subscription
	if err := c.Rights().Allow(access.Delete, access.Topic(sub.queue.Topic())); err != nil {
		return err
	}
	err := sub.queue.DeleteUnused(c.Waits)
	if errtype.Is[*queue.InUseError](err) {
		return raise(wire.ResourceLocked, "%v cannot %s now: %v", sub.subscriptionID, purpose, err)
	}
	return err
}

// bindSubscription creates the binding of a subscription, after the link has started to consume.
func (l *link) bindSubscription() error {
	if c := l.s.c; l.subscription != nil && !l.subscription.recovered {
		return c.srv.o.Router.Bind(c.Waits, *l.binding)
	}
	return nil
}

// mayTryAgain reports whether an attach has failed only because its subscription's queue was
// deleted: by the link itself, by another one, or with its last consumer.
func (l *link) mayTryAgain(err error) bool {
	return l.subscription != nil && !l.subscription.recovered &&
		(errors.Is(err, errReplaced) || errtype.Is[*queue.GoneError](err) || errtype.Is[*topic.UnknownError](err))
}

// explain rewords a consumer's error in terms of its subscription, which may be nil.
func (sub *subscription) explain(err error) error {
	if sub != nil && errtype.Is[*queue.ExclusiveError](err) {
		return raise(wire.ResourceLocked, "%v has a subscriber already: %v", sub.subscriptionID, err)
	}
	return err
}

// unsubscribe deletes a durable subscription when the client closes its link. A client that wants
// to keep the subscription detaches without closing.
func (l *link) unsubscribe() error {
	if l.subscription == nil || l.subscription.volatile {
		return nil
	}
	return l.deleteSubscription("end")
}

func (c *connection) mayUnsubscribe(name string) bool {
	return c.srv.o.Queues.Allow(c.Rights(), access.Delete, name) == nil
}

// mayOnlyUnsubscribe reports whether an attach without a source has failed for a permission that
// unsubscribing does not need. Otherwise a user who has lost access to a topic could not stop its
// queue from growing.
func (l *link) mayOnlyUnsubscribe(err error) bool {
	sub := l.subscription
	return sub != nil && sub.recovered && errtype.Is[*access.RefusedError](err) && l.s.c.mayUnsubscribe(sub.queueName())
}

// unreadable is the endpoint of a link that may be closed, but is refused if it asks for messages.
type unreadable struct{ refusal error }

func (u unreadable) flow(f *wire.Flow) error {
	if f.LinkCredit.Value > 0 {
		return u.refusal
	}
	return nil
}

func (unreadable) recheck() error    { return nil }
func (unreadable) release(queue.Why) {}
