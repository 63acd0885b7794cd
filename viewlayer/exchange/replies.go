package exchange

import (
	"bytes"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// A server answers by sending to the default exchange, with the request's reply-to as the key. But
// the reply-to of an MQTT caller is a response topic, and that of a 1.0 caller may be an exchange's
// address. So a key that names no queue is tried as either, and no server needs to know its callers.

// Callers reports whether an MQTT session waits for answers at a topic.
type Callers func(namespace string, responseTopic []byte) bool

// AttachCallers lets the default exchange reach MQTT's callers. It is called before the router is used.
func (r *Router) AttachCallers(c Callers) { r.callers = c }

// IsReplyAddress reports whether the default exchange takes a key further if no queue has that name.
func (r *Router) IsReplyAddress(namespace, key string) bool {
	_, _, ok := r.resolveReply(namespace, []byte(key))
	return ok
}

// resolveReply returns the exchange and the routing key that a reply-to stands for.
func (r *Router) resolveReply(namespace string, replyTo []byte) (exchange, key []byte, ok bool) {
	if r.callers != nil && r.callers(namespace, replyTo) {
		return topicExchange, message.AppendSwapped(nil, replyTo), true
	}
	if !bytes.HasPrefix(replyTo, []byte("/")) {
		return nil, nil, false
	}
	a, ok := message.ParseAddress10(string(replyTo))
	if !ok || a.Exchange == "" || a.Exchange == access.DefaultExchange {
		return nil, nil, false
	}
	return []byte(a.Exchange), []byte(a.Key), true
}

// routeReply routes a message for which the default exchange has found no queue, if its key is a
// reply address. The caller has chosen that address, so a wrong one is no error of the server's.
func (r *Router) routeReply(namespace string, m *message.Published, to *Route) error {
	answer, ok := *m, false
	if answer.Exchange, answer.RoutingKey, ok = r.resolveReply(namespace, m.RoutingKey); !ok {
		return nil
	}
	if x := to.lookUp(r.table.Load(), namespace, answer.Exchange); x == nil || x.Internal {
		return nil
	}
	err := r.Route(namespace, &answer, to)
	if len(to.Queues) == 0 { // a return shows the message as it was published
		to.Message.Exchange, to.Message.RoutingKey = m.Exchange, m.RoutingKey
	}
	to.Missed = true // another node may have just declared a queue of that name
	return err
}

// allowReply checks a Kafka producer's right to answer at an address that names no queue. The record
// is routed later, when an MQTT session may have subscribed. So each name with a slash counts as a
// response topic.
func (r *Router) allowReply(p *access.Principal, namespace string, replyTo []byte, to *Route) error {
	exchange, key, ok := r.resolveReply(namespace, replyTo)
	if !ok && bytes.IndexByte(replyTo, '/') < 0 {
		return nil
	} else if !ok {
		exchange, key = topicExchange, message.AppendSwapped(nil, replyTo)
	}
	if err := to.begin(&message.Published{Exchange: exchange, RoutingKey: key}); err != nil {
		return err
	}
	return allowPublish(p, to.lookUp(r.table.Load(), namespace, exchange), to)
}
