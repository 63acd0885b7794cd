package exchange

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A delayed exchange interrupts the routing of a message with a delay. Route lists a placeholder
// for the exchange among the queues: an internal topic that is in no catalog, and whose shard is
// the inbox. WriteBatch.Add stores an envelope there, and package delay passes it to RouteDue when
// it is due. A message with its own due time is held back in the same way by the exchange that it
// names.

const argDelayedType = "x-delayed-type"

var errNoInbox = errors.New("the internal topic for delayed messages does not exist")

// matching returns the type by which the exchange chooses among its bindings.
func (d *Declaration) matching() Type {
	if t := d.namedType(); t != LocalRandom {
		return t
	}
	return Random
}

// namedType returns the type that the declaration names for matching.
func (d *Declaration) namedType() Type {
	if d.Type == Delayed {
		return Type(textOf(d.Arguments, argDelayedType))
	}
	return d.Type
}

func (d *Declaration) checkDelayedType() error {
	if t := d.matching(); t == Delayed || !slices.Contains(types, t) {
		reason := fmt.Sprintf("it must name another exchange type, such as 'direct', not '%s'", t)
		return &ArgumentError{"arg '" + argDelayedType + "'", reason}
	}
	return nil
}

// DelayInbox returns the shard that takes new delayed messages, if it exists.
func (r *Router) DelayInbox() (inbox logstore.Shard, exists bool) { return publish.FindInbox(r.store) }

// attachInbox gives a delayed exchange its placeholder topic.
func (x *exchange) attachInbox(s *logstore.Store) error {
	inbox, exists := publish.FindInbox(s)
	if !exists {
		return errNoInbox
	}
	x.standIn = &topic.Topic{
		ID: topic.ID([]byte(x.id)), Namespace: x.Namespace, Name: x.Name, Internal: true, Shards: []logstore.Shard{inbox},
	}
	return nil
}

// holdBack makes the inbox the only destination of a message with a due time. The publisher has
// called publish.CreateInbox.
func (r *Router) holdBack(namespace string, to *Route) error {
	inbox, exists := r.DelayInbox()
	if !exists {
		return errNoInbox
	}
	standIn := &topic.Topic{Namespace: namespace, Name: string(to.Message.Exchange), Internal: true, Shards: []logstore.Shard{inbox}}
	to.Queues = append(to.Queues[:0], standIn)
	return r.keepBCC(to)
}

// RouteDue routes the message of an envelope onward from its delayed exchange, using the current
// bindings. The message is unroutable if there is no exchange of that name any more.
func (r *Router) RouteDue(envelope record.Record, to *Route) error {
	e, err := publish.OpenEnvelope(envelope)
	if err != nil {
		return err
	}
	if err := to.negateDelay(e.Message.Properties); err != nil {
		return err
	}
	m := e.Message
	m.Properties = to.negated
	if err := r.RouteDelayed(borrow(e.Namespace), borrow(e.Exchange), &m, e.Source, to); err != nil || !e.Captured {
		return err
	}
	return r.FindCaptures(borrow(e.Namespace), to)
}

// RouteDelayed routes a message whose delay is over onward from an exchange, to all queues but
// source.
func (r *Router) RouteDelayed(namespace, exchange string, m *message.Published, source topic.ID, to *Route) (err error) {
	if err := r.beginAgain(m, to); err != nil {
		return err
	}
	t := r.table.Load()
	if exchange == "" {
		if err = r.routeByName(strings.Clone(namespace), nil, to); err == nil {
			err = r.keepBCC(to)
		}
	} else if x := to.lookUp(t, namespace, []byte(exchange)); x != nil {
		if err = r.routeFrom(t, x, to); err == nil && exchange == message.TopicExchange {
			namespace := strings.Clone(namespace)
			err = cmp.Or(r.routeToNamesake(namespace, nil, to), r.routeToSubscribers(namespace, to))
		}
	}
	to.Queues = without(to.Queues, source)
	return err
}

func (to *Route) negateDelay(properties []byte) (err error) {
	if err := to.properties.Parse(properties); err != nil {
		return err
	}
	if err := to.properties.NegateDelay(&to.shown); err != nil {
		return err
	}
	to.negated, err = to.properties.AppendTo(to.negated[:0])
	return err
}
