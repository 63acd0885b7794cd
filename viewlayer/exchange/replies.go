package exchange

import (
	"bytes"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// An RPC server replies by publishing to the default exchange, with the request's reply-to as the
// key. But an MQTT client's reply-to is a response topic, and an AMQP 1.0 client's may be an
// exchange address. A key that names no queue is therefore tried as both, so that servers need not
// know their clients' protocols.

// Callers reports whether an MQTT session waits for replies on a topic.
type Callers func(namespace string, responseTopic []byte) bool

// AttachCallers lets the default exchange reach MQTT's callers. Call it before using the router.
func (r *Router) AttachCallers(c Callers) { r.callers = c }

// IsReplyAddress reports whether the default exchange treats a principal's key as a reply address
// if no queue has that name. A missing permission is logged.
func (r *Router) IsReplyAddress(p *access.Principal, namespace, replyTo string) bool {
	exchange, key, ok := r.resolveReply(namespace, []byte(replyTo))
	var to Route
	return ok && to.begin(&message.Published{Exchange: exchange, RoutingKey: key}) == nil &&
		allowPublish(p, to.lookUp(r.table.Load(), namespace, exchange), &to) == nil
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
// reply address. The RPC client has chosen that address, so a wrong or forbidden one is not the
// server's error, and the message is just unroutable. A key's meaning can change at any time, so
// only a route that checks its publisher's permissions accepts the address.
func (r *Router) routeReply(namespace string, m *message.Published, to *Route) error {
	if to.Publisher == nil {
		return nil
	}
	if exchange, key, ok := r.resolveReply(namespace, m.RoutingKey); ok {
		return r.routeAs(namespace, exchange, key, m, to)
	}
	if key, ok := r.rejoinReply(namespace, m, to); ok { // the response topic begins with a slash
		return r.routeAs(namespace, topicExchange, key, m, to)
	}
	return nil
}

// rejoinReply returns the key in amq.topic for a reply whose server has split the response topic at
// its first slash into an exchange and a routing key, as Spring AMQP does. No wildcard counts,
// because that would hide a missing exchange. The server needs the permissions for the whole
// reply-to.
func (r *Router) rejoinReply(namespace string, m *message.Published, to *Route) (key []byte, ok bool) {
	if r.sessions.Exact == nil || to.Publisher == nil || len(to.keys) != 1 || to.deadLetter {
		return nil, false
	}
	to.buffer = append(append(append(to.buffer[:0], m.Exchange...), '/'), m.RoutingKey...)
	if len(to.buffer) > nameMax || !r.sessions.Exact(namespace, to.buffer) || allowPut(to.Publisher, nil, to.buffer) != nil {
		return nil, false
	}
	return message.AppendSwapped(nil, to.buffer), true
}

// routeAs routes a reply by the exchange and the key that its address stands for.
func (r *Router) routeAs(namespace string, exchange, key []byte, m *message.Published, to *Route) error {
	answer := *m
	answer.Exchange, answer.RoutingKey = exchange, key
	err := r.route(namespace, &answer, to)
	if leadsNowhere(err) {
		to.Queues, err = to.Queues[:0], nil
	}
	if len(to.Queues) == 0 { // a returned message must look as it was published
		to.Message.Exchange, to.Message.RoutingKey = m.Exchange, m.RoutingKey
	}
	to.Missed = true // another node may have just declared a queue or exchange of that name
	return err
}

// leadsNowhere reports whether an error of Route says that the address is missing, or closed to the
// publisher. A refusal has been logged.
func leadsNowhere(err error) bool {
	return err != nil && (errtype.Is[*access.RefusedError](err) || errtype.Is[*UnknownError](err) ||
		errtype.Is[*InternalError](err) || errtype.Is[*InternalTopicError](err))
}
