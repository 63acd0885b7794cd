package amqp10

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// These are the statuses of replies, as in HTTP.
const (
	statusOK         = "200"
	statusCreated    = "201"
	statusNoContent  = "204"
	statusBadRequest = "400"
	statusForbidden  = "403"
	statusNotFound   = "404"
	statusConflict   = "409"
)

// isForbidden reports whether an error is about the client's permissions or credentials.
func isForbidden(err error) bool {
	e, isRaised := errors.AsType[*wire.Error](err)
	return errtype.Is[*access.RefusedError](err) || isRaised && e.Condition == wire.UnauthorizedAccess
}

// statusOf returns the status for an error, of which e is the explanation.
func statusOf(err error, e *wire.Error) string {
	switch {
	case errtype.Is[*queue.InequivalentError](err), errtype.Is[*exchange.InequivalentError](err), errtype.Is[*queue.ArgumentError](err):
		return statusConflict
	case e.Condition == wire.NotFound, e.Condition == wire.ResourceDeleted:
		return statusNotFound
	case e.Condition == wire.UnauthorizedAccess, e.Condition == wire.ResourceLimitExceeded:
		return statusForbidden
	}
	return statusBadRequest
}

// manage serves a request to the management node, with the same permissions that AMQP 0-9-1
// requires.
func (c *connection) manage(method, target string, body amqptype.Value) (reply, error) {
	path, query, _ := strings.Cut(target, "?")
	resource, rest, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	escaped, below, _ := strings.Cut(rest, "/")
	name, err := url.PathUnescape(escaped)
	if err != nil {
		return reply{}, raise(wire.InvalidField, "the path %.*q is not percent-encoded", nameShown, path)
	}
	route := method + " /" + resource
	if escaped != "" {
		route += "/*"
	}
	if below != "" {
		route += "/" + below
	}
	if query != "" && route != "GET /bindings" { // the query may be a condition, such as if-empty
		return reply{}, raise(wire.NotImplemented, "the request %.*q takes no query", nameShown, method+" "+path)
	}
	if resource != "auth" {
		// Counts include the client's earlier messages, and new bindings do not apply to them.
		if err := c.settled(); err != nil {
			return reply{}, err
		}
	}
	switch route {
	case "GET /queues/*":
		if topic.IsReplyName(name) {
			return c.describeReplyQueue(name)
		}
		return c.declareQueue(queue.Declaration{Name: name, Passive: true})
	case "PUT /queues/*":
		return c.putQueue(name, body)
	case "DELETE /queues/*":
		return c.deleteQueue(name)
	case "DELETE /queues/*/messages":
		return c.purgeQueue(name)
	case "PUT /exchanges/*":
		return reply{status: statusNoContent}, c.putExchange(name, body)
	case "DELETE /exchanges/*":
		return reply{status: statusNoContent}, c.deleteExchange(name)
	case "POST /bindings":
		return reply{status: statusNoContent}, c.postBinding(body)
	case "GET /bindings":
		return c.getBindings(query)
	case "DELETE /bindings/*":
		return reply{status: statusNoContent}, c.deleteBinding(escaped)
	case "PUT /auth/*":
		if token, ok := body.Bytes(); ok && name == "tokens" {
			return reply{status: statusNoContent}, c.renew(string(token))
		}
	}
	return reply{}, raise(wire.NotImplemented, "the request %.*q is not supported", nameShown, method+" "+target)
}

// readBody reads the map of a request into fields, which point to booleans, strings and tables. It
// refuses any other entry, so that nothing that the client has asked for is ignored.
func readBody(body amqptype.Value, fields map[string]any) (err error) {
	if body.Kind() != amqptype.Map {
		return raise(wire.InvalidField, "the body of the request is a %v instead of a map", body.Kind())
	}
	for key, v := range body.Entries() {
		name, _ := key.Text()
		field, ok := fields[string(name)]
		if ok && v.IsNull() {
			continue
		}
		switch to := field.(type) {
		case *bool:
			*to, ok = v.Bool()
		case *string:
			var text []byte
			text, ok = v.Text()
			*to = string(text)
		case *message.Table:
			*to, err = message.TableOf(v)
			ok = err == nil
		}
		if !ok {
			return raise(wire.InvalidField, "the entry %.*q of the request is unknown, or has the wrong type", nameShown, name)
		}
	}
	return nil
}

// validText converts a name to valid UTF-8, because AMQP 0-9-1 accepts any bytes as a name.
func validText(text string) string { return strings.ToValidUTF8(text, "\uFFFD") }

func appendText(dst []byte, name, text string) []byte {
	return amqptype.AppendString(amqptype.AppendString(dst, name), validText(text))
}

func (c *connection) putQueue(name string, body amqptype.Value) (reply, error) {
	d := queue.Declaration{Name: name, Durable: true}
	fields := map[string]any{"durable": &d.Durable, "exclusive": &d.Exclusive, "auto_delete": &d.AutoDelete, "arguments": &d.Arguments}
	if err := readBody(body, fields); err != nil {
		return reply{}, err
	}
	_, before := c.srv.o.Queues.Find(c.vhost, name, c.owner)
	answer, err := c.declareQueue(d)
	if errtype.Is[*topic.UnknownError](before) {
		answer.status = statusCreated
	}
	return answer, err
}

func (c *connection) declareQueue(d queue.Declaration) (reply, error) {
	status, err := c.declare(d)
	if err != nil {
		return reply{}, err
	}
	q, err := c.srv.o.Queues.Find(c.vhost, d.Name, c.owner)
	if err != nil {
		return reply{}, err
	}
	t := q.Topic()
	about, err := c.srv.o.Queues.Describe(t)
	if err != nil {
		return reply{}, err
	}
	return c.describeQueue(t, status, about.Type, about.Arguments), nil
}

func (c *connection) describeQueue(t *topic.Topic, status queue.Status, kind string, arguments message.Table) reply {
	b, mark := amqptype.Begin(nil)
	b = appendText(appendText(appendText(b, "name", t.Name), "vhost", t.Namespace), "type", kind)
	b = amqptype.AppendBool(amqptype.AppendString(b, "durable"), t.Durable)
	b = amqptype.AppendBool(amqptype.AppendString(b, "auto_delete"), t.AutoDelete)
	b = amqptype.AppendBool(amqptype.AppendString(b, "exclusive"), t.Owner != "")
	b = arguments.AppendMap(amqptype.AppendString(b, "arguments"))
	b = amqptype.AppendUlong(amqptype.AppendString(b, "message_count"), uint64(max(status.Ready, 0)))
	b = amqptype.AppendUint(amqptype.AppendString(b, "consumer_count"), uint32(max(status.Consumers, 0)))
	// Every node serves every queue. Naming this one keeps the clients from looking for another.
	b = appendText(b, "leader", c.srv.o.Node)
	b = amqptype.AppendStrings(amqptype.AppendString(b, "replicas"), []string{validText(c.srv.o.Node)})
	return reply{statusOK, amqptype.EndMap(b, mark)}
}

func (c *connection) deleteQueue(name string) (reply, error) {
	if err := c.srv.o.Queues.Allow(c.Rights(), access.Delete, name); err != nil {
		return reply{}, err
	}
	return countReply(c.srv.o.Queues.Delete(c.Waits, c.vhost, name, c.owner, false, false))
}

func (c *connection) purgeQueue(name string) (reply, error) {
	if err := c.srv.o.Queues.Allow(c.Rights(), access.Take, name); err != nil {
		return reply{}, err
	}
	return countReply(c.srv.o.Queues.Purge(c.Waits, c.vhost, name, c.owner))
}

func countReply(messages int64, err error) (reply, error) {
	b, mark := amqptype.Begin(nil)
	b = amqptype.AppendUlong(amqptype.AppendString(b, "message_count"), uint64(max(messages, 0)))
	return reply{statusOK, amqptype.EndMap(b, mark)}, err
}

func (c *connection) putExchange(name string, body amqptype.Value) error {
	d, kind := exchange.Declaration{Namespace: c.vhost, Name: name, Durable: true}, string(exchange.Direct)
	fields := map[string]any{"type": &kind, "durable": &d.Durable, "auto_delete": &d.AutoDelete, "internal": &d.Internal, "arguments": &d.Arguments}
	if err := readBody(body, fields); err != nil {
		return err
	}
	d.Type = exchange.Type(kind)
	if err := c.srv.o.Router.AllowDeclare(c.Rights(), d, false); err != nil {
		return err
	}
	return c.srv.o.Router.Declare(c.Waits, d)
}

func (c *connection) deleteExchange(name string) error {
	if err := c.Rights().Allow(access.Delete, access.Exchange(name)); err != nil {
		return err
	}
	return c.srv.o.Router.Delete(c.Waits, c.vhost, name, false)
}

type bindingEnds struct{ source, queue, exchange, key string }

// allowedBinding returns the binding between two ends, if the client may change it.
func (c *connection) allowedBinding(ends bindingEnds) (exchange.Binding, error) {
	b := exchange.Binding{
		Namespace: c.vhost, Source: ends.source, Destination: ends.queue + ends.exchange, ToExchange: ends.exchange != "", Key: ends.key,
	}
	switch {
	case (ends.queue == "") == (ends.exchange == ""):
		return b, raise(wire.InvalidField, "a binding's destination must be either a queue or an exchange")
	case b.Source == "":
		return b, &exchange.ReservedError{}
	}
	if err := c.srv.o.Router.AllowBinding(c.Waits, c.Rights(), b); err != nil || b.ToExchange {
		return b, err
	}
	// Find refuses another connection's exclusive queue. The router decides about a missing one.
	if _, err := c.srv.o.Queues.Find(c.vhost, b.Destination, c.owner); !errtype.Is[*topic.UnknownError](err) {
		return b, err
	}
	return b, nil
}

func (c *connection) postBinding(body amqptype.Value) error {
	var ends bindingEnds
	var arguments message.Table
	if err := readBody(body, map[string]any{
		"source": &ends.source, "destination_queue": &ends.queue, "destination_exchange": &ends.exchange,
		"binding_key": &ends.key, "arguments": &arguments,
	}); err != nil {
		return err
	}
	b, err := c.allowedBinding(ends)
	if err != nil {
		return err
	}
	b.Arguments = arguments
	return c.srv.o.Router.Bind(c.Waits, b)
}

// findBindings returns the bindings with the source, destination and key in a query, whatever their
// arguments.
func (c *connection) findBindings(query url.Values) ([]exchange.Binding, error) {
	wanted, err := c.allowedBinding(bindingEnds{query.Get("src"), query.Get("dstq"), query.Get("dste"), query.Get("key")})
	if err == nil && c.srv.o.Store.IsFollowing() {
		err = c.srv.o.Router.CatchUp(c.Waits)
	}
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(c.srv.o.Router.BindingsFrom(c.vhost, wanted.Source), func(b exchange.Binding) bool {
		return b.Destination != wanted.Destination || b.ToExchange != wanted.ToExchange || b.Key != wanted.Key
	}), nil
}

func (c *connection) getBindings(query string) (reply, error) {
	values, err := url.ParseQuery(query)
	if err != nil {
		return reply{}, raise(wire.InvalidField, "the query is malformed: %v", err)
	}
	found, err := c.findBindings(values)
	b, list := amqptype.Begin(nil)
	for _, binding := range found {
		kind := "queue"
		if binding.ToExchange {
			kind = "exchange"
		}
		location := fmt.Sprintf("/bindings/src=%s;dst%c=%s;key=%s;args=%s", url.PathEscape(binding.Source), kind[0],
			url.PathEscape(binding.Destination), url.PathEscape(binding.Key), argumentsID(binding.Arguments))
		var mark int
		b, mark = amqptype.Begin(b)
		b = appendText(appendText(b, "source", binding.Source), "destination_"+kind, binding.Destination)
		b = appendText(appendText(b, "binding_key", binding.Key), "location", location)
		b = amqptype.EndMap(binding.Arguments.AppendMap(amqptype.AppendString(b, "arguments")), mark)
	}
	return reply{statusOK, amqptype.EndList(b, list)}, err
}

// argumentsID distinguishes the bindings with the same source, destination and key. It is empty
// without arguments, and clients rely on that.
func argumentsID(arguments message.Table) string {
	if arguments.IsEmpty() {
		return ""
	}
	digest := sha256.Sum256(arguments.Bytes())
	return base64.RawURLEncoding.EncodeToString(digest[:12])
}

// deleteBinding removes the binding at a location, if there is one.
func (c *connection) deleteBinding(location string) error {
	values := url.Values{}
	for part := range strings.SplitSeq(location, ";") {
		name, escaped, _ := strings.Cut(part, "=")
		value, _ := url.PathUnescape(escaped) // manage has validated the whole path
		values.Set(name, value)
	}
	found, err := c.findBindings(values)
	for _, b := range found {
		if argumentsID(b.Arguments) == values.Get("args") {
			return c.srv.o.Router.Unbind(c.Waits, b)
		}
	}
	return err
}
