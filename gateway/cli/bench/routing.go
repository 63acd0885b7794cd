package bench

import (
	"cmp"
	"errors"
	"fmt"
)

// Routing selects the AMQP exchange to which a load is published. The zero value is the default
// exchange, where each producer has one queue.
//
// A fanout exchange copies each message to every queue. A topic or headers exchange has bindings
// that are distributed round-robin over the queues, and each message matches exactly one of them. A
// message's stamp therefore determines the queues in which it must arrive.
type Routing struct {
	Exchange string // "", fanout, topic or headers
	Bindings int    // number of bindings; default 1000 for a topic exchange, 100 for a headers exchange
}

const (
	fanoutExchange  = "fanout"
	topicExchange   = "topic"
	headersExchange = "headers"

	bindingsMax = 100_000
	// fanoutSetsMax limits producers multiplied by queues for a fanout exchange, because each pair
	// needs a set of at least 12 KiB.
	fanoutSetsMax = 40_000
)

// routing returns the load's routing with its defaults filled in, or an error if it is invalid.
func (l *Load) routing() (Routing, error) {
	r := l.Routing
	if r.Bindings < 0 || r.Bindings > bindingsMax {
		return r, fmt.Errorf("bindings must be from 1 to %d, not %d", bindingsMax, r.Bindings)
	}
	switch r.Exchange {
	case topicExchange:
		r.Bindings = cmp.Or(r.Bindings, 1000)
	case headersExchange:
		r.Bindings = cmp.Or(r.Bindings, 100)
	case "", fanoutExchange:
		if r.Bindings != 0 {
			return r, errors.New("a binding count requires a topic or headers exchange")
		}
	default:
		return r, fmt.Errorf("the exchange must be one of fanout, topic and headers, not %q", r.Exchange)
	}
	if sets := l.Producers * l.Consumers; l.Broadcast && sets > fanoutSetsMax {
		return r, fmt.Errorf("producers times consumers must be at most %d, not %d", fanoutSetsMax, sets)
	}
	if sets := l.Producers * l.Queues; r.Exchange == fanoutExchange && sets > fanoutSetsMax {
		return r, fmt.Errorf("with a fanout exchange, producers times queues must be at most %d, not %d", fanoutSetsMax, sets)
	}
	return r, nil
}

// copies returns how many times each message must arrive.
func (l *Load) copies() int {
	if l.Broadcast {
		return max(l.Consumers, 1)
	}
	if l.Exchange == fanoutExchange {
		return l.Queues
	}
	return 1
}

// envelopeOf returns the index of the binding or priority that a message uses, or 0 if all messages
// use the same.
func (l *Load) envelopeOf(s stamp) int {
	return int((s.number + uint64(s.producer)) % uint64(l.envelopes()))
}

// copyIn returns the index of the message's copy that belongs in a queue, or false.
func (l *Load) copyIn(queue int, s stamp) (int, bool) {
	if l.Exchange == fanoutExchange || l.Broadcast {
		return queue, true
	}
	return 0, l.Exchange == "" || l.envelopeOf(s)%l.Queues == queue
}
