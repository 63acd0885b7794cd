package amqp10

import (
	"net/url"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// These are the queue arguments that store the definition of a durable or shared subscription.
const (
	argShared   = "x-subscription-shared"
	argExchange = queue.ArgSubscriptionExchange
	argKey      = "x-subscription-key"
	argSelector = "x-subscription-selector"
	argSQL      = "x-subscription-sql-filter"
	argNoLocal  = "x-subscription-no-local"
)

// definition says which messages a subscription to an exchange gets, and whether links share them.
type definition struct {
	exchange, key   string
	selector, sql   string
	noLocal, shared bool
}

// definitionOf returns a queue's subscription definition, or false if the queue is not a
// subscription.
func definitionOf(t *topic.Topic) (d definition, ok bool) {
	arguments, err := queue.ArgumentsOf(t)
	text := func(name string) string {
		v, _ := arguments.Get(name)
		b, _ := v.Text()
		return string(b)
	}
	flag := func(name string) bool {
		v, _ := arguments.Get(name)
		on, _ := v.Bool()
		return on
	}
	d = definition{text(argExchange), text(argKey), text(argSelector), text(argSQL), flag(argNoLocal), flag(argShared)}
	return d, err == nil && d.exchange != ""
}

// arguments returns the arguments of the subscription's queue. The vhost's default type must not
// apply, because only a classic queue can exclude a second consumer.
func (d definition) arguments() (message.Table, error) {
	var b message.TableBuilder
	b.Text("x-queue-type", "classic")
	b.Bool(argShared, d.shared)
	b.Text(argExchange, d.exchange)
	b.Text(argKey, d.key)
	if d.selector != "" {
		b.Text(argSelector, d.selector)
	}
	if d.sql != "" {
		b.Text(argSQL, d.sql)
	}
	if d.noLocal {
		b.Bool(argNoLocal, true)
	}
	return b.Table()
}

// source returns a source that asks for this durable subscription.
func (d definition) source(id subscriptionID) *wire.Source {
	const unsettledState = 2 // the highest durability
	src := &wire.Source{DistributionMode: distributionCopy, Terminus: wire.Terminus{
		Address: "/exchanges/" + url.PathEscape(d.exchange) + "/" + url.PathEscape(d.key),
		Durable: unsettledState, ExpiryPolicy: "never", Capabilities: []string{"topic"},
	}}
	if d.shared {
		src.Capabilities = append(src.Capabilities, capabilityShared)
	}
	if id.global {
		src.Capabilities = append(src.Capabilities, capabilityGlobal)
	}
	b, mark := amqptype.Begin(nil)
	add := func(name string, code uint64, value string) {
		b = amqptype.AppendString(amqptype.AppendDescriptor(amqptype.AppendSymbol(b, name), code), value)
	}
	if d.selector != "" {
		add("jms-selector", codeSelector, d.selector)
	}
	if d.sql != "" {
		add("sql-filter", codeSQL, d.sql)
	}
	if d.noLocal {
		add("no-local", codeNoLocal, "")
	}
	src.Filter = amqptype.MustParse(amqptype.EndMap(b, mark))
	return src
}
