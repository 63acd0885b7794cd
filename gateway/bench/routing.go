package bench

import (
	"cmp"
	"errors"
	"fmt"
)

// Routing says through which AMQP exchange a load is published. The zero value is the default
// exchange, where each producer has one queue.
//
// A fanout exchange copies each message to every queue. A topic or headers exchange has bindings
// that are dealt out to the queues in turn, and each message matches exactly one of them. So the
// stamp of a message tells in which queues it must arrive.
type Routing struct {
	Exchange string // "", fanout, topic or headers
	Bindings int    // of a topic or headers exchange; default 1000 and 100
}

const (
	fanoutExchange  = "fanout"
	topicExchange   = "topic"
	headersExchange = "headers"

	bindingsMax = 100_000
	// fanoutSetsMax bounds producers times queues of a fanout: each pair has a set of numbers,
	// which takes at least 12 KiB.
	fanoutSetsMax = 40_000
)

// routing returns the load's routing with its defaults, or what is wrong with it.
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

// envelopeOf returns the binding that a message matches or its priority, or 0 if all are alike.
func (l *Load) envelopeOf(s stamp) int {
	return int((s.number + uint64(s.producer)) % uint64(l.envelopes()))
}

// copyIn returns which copy of a message lies in a queue, or false if none belongs there.
func (l *Load) copyIn(queue int, s stamp) (int, bool) {
	if l.Exchange == fanoutExchange || l.Broadcast {
		return queue, true
	}
	return 0, l.Exchange == "" || l.envelopeOf(s)%l.Queues == queue
}
