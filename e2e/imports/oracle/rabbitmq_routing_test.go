package oracle

import (
	"fmt"
	"slices"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

type binding struct {
	key       string
	arguments amqp.Table
}

func (b binding) String() string { return "'" + b.key + "' " + spell(b.arguments) }

// isOdd reports whether a binding has a type that the status names as a conflict.
func (b binding) isOdd() bool {
	for _, value := range b.arguments {
		if _, is := value.(time.Time); is {
			return true
		}
	}
	return false
}

type subscriber struct {
	name, queue string
	lifetime    lifetime
	bindings    []binding
	instance    *service
}

// routing has an exchange of any type, with subscribers whose bindings change. Messages may come
// through a second exchange, and those that match nothing may go to a third.
func routing(tm *team) (prepare, work func()) {
	exchange, front, rest := tm.prefix+"events", tm.prefix+"front", tm.prefix+"rest"
	kind := trait(tm, amqp.ExchangeDirect, amqp.ExchangeFanout, amqp.ExchangeTopic, amqp.ExchangeHeaders, amqp.ExchangeHeaders)
	entry, arguments := trait(tm, exchange, exchange, front), trait(tm, nil, amqp.Table{"alternate-exchange": rest})
	kinds := fieldValues
	if tm.site.cluster == nil { // Polylog's API does not list these as RabbitMQ's does
		kinds = slices.DeleteFunc(slices.Clone(kinds), func(v any) bool { _, is := v.([]byte); return is || v == 2.0 })
	}
	values := []any{pick(tm.r, kinds...), pick(tm.r, kinds...), pick(tm.r, kinds...)}
	keys := []string{"a", "a.b", "b/c d", ""}
	drawBinding := func() binding {
		switch kind {
		case amqp.ExchangeTopic:
			return binding{key: pick(tm.r, "a.*", "#", "*", "#.b", "a")}
		case amqp.ExchangeHeaders:
			return binding{arguments: amqp.Table{"x-match": pick(tm.r, "all", "any"), pick(tm.r, "a", "b"): pick(tm.r, values...)}}
		}
		return binding{key: pick(tm.r, keys...)}
	}
	var all []*subscriber
	for i := range 2 {
		all = append(all, &subscriber{name: fmt.Sprint("subscriber", i), lifetime: trait(tm, durable, durable, transient, autoDelete, exclusive), bindings: []binding{drawBinding()}})
		tm.isTemporary = tm.isTemporary || all[i].lifetime == autoDelete || all[i].lifetime == exclusive
		tm.tell("%s is bound by %v", all[i].name, all[i].bindings[0])
	}
	tm.risk = func() excuse { // the move was ended against the status, which is silent now
		wasNamed := strings.Contains(tm.lastObjection, "cannot be copied") || strings.Contains(tm.lastObjection, "fix the binding")
		if wasNamed && slices.ContainsFunc(all, func(sub *subscriber) bool { return slices.ContainsFunc(sub.bindings, binding.isOdd) }) {
			return namedQueue
		}
		return ""
	}
	var collector *service
	prepare = func() {
		tm.deploy(&collector, "collector", func(s *service) {
			s.exchange(rest, amqp.ExchangeFanout, durable, nil)
			s.bind(s.queue(rest, durable, nil), rest, "", nil)
			s.consume(rest, nil, s.inspect)
		})
		for _, sub := range all {
			tm.deploy(&sub.instance, sub.name, func(s *service) {
				s.exchange(exchange, kind, durable, arguments)
				s.exchange(front, amqp.ExchangeFanout, durable, nil)
				s.do(func() error { return s.ch.ExchangeBind(exchange, "", front, false, nil) })
				if sub.queue = tm.prefix + sub.name; sub.lifetime == exclusive {
					sub.queue = ""
				}
				sub.queue = s.queue(sub.queue, sub.lifetime, nil)
				for _, b := range sub.bindings {
					s.bind(sub.queue, exchange, b.key, b.arguments)
				}
				s.consume(sub.queue, nil, s.inspect)
			})
		}
		if tm.round > tm.begins {
			if sub, drawn := pick(tm.r, all...), drawBinding(); tm.round < afterward || !drawn.isOdd() { // no move could name it
				tm.rebind(sub, exchange, drawn)
			}
		}
	}
	return prepare, func() {
		for range 2 {
			tm.briefly("publisher", tm.somewhere(), func(s *service) {
				for range 5 {
					m := tm.message()
					if m.Headers = (amqp.Table{"a": pick(tm.r, values...)}); tm.chance(2) {
						m.Headers["b"] = pick(tm.r, values...)
					}
					if tm.chance(5) {
						m.Headers["CC"] = []any{pick(tm.r, keys...)}
					}
					s.publish(entry, pick(tm.r, keys...), m)
				}
			})
		}
		collector.flush(rest)
		for _, sub := range all {
			sub.instance.flush(sub.queue)
		}
	}
}

// rebind adds a binding or removes the oldest. An operator does it for a durable queue, on either
// side.
func (tm *team) rebind(sub *subscriber, exchange string, drawn binding) {
	s := sub.instance
	if sub.lifetime == durable {
		s = tm.start("operator", tm.somewhere())
		defer s.stop()
	}
	if tm.chance(2) && len(sub.bindings) > 0 {
		oldest := sub.bindings[0]
		sub.bindings = sub.bindings[1:]
		if (sub.lifetime == transient || sub.lifetime == autoDelete) && slices.Contains(tm.kills, tm.round-1) {
			tm.pause() // a restarted command restores a transient binding that it has not seen go
		}
		tm.tell("%s is unbound from %v", sub.name, oldest)
		s.do(func() error { return s.ch.QueueUnbind(sub.queue, oldest.key, exchange, oldest.arguments) })
	} else if !slices.ContainsFunc(sub.bindings, func(b binding) bool { return b.String() == drawn.String() }) {
		sub.bindings = append(sub.bindings, drawn)
		tm.tell("%s is bound by %v", sub.name, drawn)
		s.bind(sub.queue, exchange, drawn.key, drawn.arguments)
		if soon := time.Duration(tm.r.IntN(4)) * pollPause; tm.chance(3) {
			time.Sleep(soon)
			sub.bindings = sub.bindings[:len(sub.bindings)-1]
			tm.tell("that is undone after %v", soon)
			s.do(func() error { return s.ch.QueueUnbind(sub.queue, drawn.key, exchange, drawn.arguments) })
		}
	}
}
