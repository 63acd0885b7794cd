package amqp10

import (
	"bytes"
	"hash/maphash"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// knownMax bounds the names that a relay remembers.
const knownMax = 256

var knownSeed = maphash.MakeSeed()

func (p *producer) noteFound() {
	p.target.declares = false
	if !p.relays {
		return
	}
	if p.known == nil || len(p.known) >= knownMax {
		p.known = map[uint64]struct{}{}
	}
	p.known[maphash.String(knownSeed, p.target.key)] = struct{}{}
}

// target is an address, with its names in the form that messages use.
type target struct {
	address
	exchangeBytes, keyBytes []byte
}

func newTarget(a address) target { return target{a, []byte(a.exchange), []byte(a.key)} }

// aim resolves an address, and makes the result the producer's target.
func (p *producer) aim(c *connection, n naming) error {
	hash := maphash.String(knownSeed, n.text) + uint64(n.kind)
	a, err := c.resolve(n, p.resolved[hash])
	if err != nil {
		return err
	}
	if a.mayChange {
		if p.resolved == nil || len(p.resolved) >= knownMax && p.resolved[hash] == unseen {
			p.resolved = map[uint64]earlier{}
		}
		p.resolved[hash] = wasTopic
		if a.isQueue() || a.isGuess {
			p.resolved[hash] = wasQueue
		}
	}
	if _, known := p.known[maphash.String(knownSeed, a.key)]; known || p.watches {
		a.declares = false
	}
	c.meetTopic(a)
	p.named = n
	if a != p.target.address {
		p.target = newTarget(a)
	}
	return nil
}

// isOutdated reports whether the target's name may have another meaning by now.
func (p *producer) isOutdated() bool {
	t := &p.target
	return t.mayChange && (!t.isQueue() || t.isGuess && p.l.s.c.names().HasSubscribers(t.key))
}

// These are the values of the annotation x-opt-jms-dest that mean a topic, and the equivalent value
// of Artemis's x-opt-routing-type.
const jmsTopic, jmsTemporaryTopic, multicast = 1, 3, 0

// kindOfMessage returns what a message's annotations indicate about its address.
func kindOfMessage(s *message.Sections) kind {
	dest, hasDest := s.MessageAnnotations.Get("x-opt-jms-dest").Int()
	if dest == jmsTopic || dest == jmsTemporaryTopic {
		return saysTopic
	} else if hasDest {
		return saysQueue
	}
	routing, hasRouting := s.MessageAnnotations.Get("x-opt-routing-type").Int()
	words, hasWords := s.MessageAnnotations.Get("x-opt-to-type").Text() // older JMS clients use this annotation
	switch {
	case hasRouting && routing == multicast, bytes.Contains(words, []byte("topic")):
		return hintsTopic
	case hasRouting, hasWords:
		return saysQueue
	}
	return unsaid
}

// kindOfDestination returns what a relay's message indicates about its address, and whether that
// may be the name of a new queue. A message that the broker has delivered before still has the
// annotation for its former address, unless a JMS client has forwarded it.
func (p *producer) kindOfDestination(s *message.Sections) (_ kind, mayDeclare bool) {
	k := kindOfMessage(s)
	if k == unsaid {
		return p.kind, true
	}
	formerKey, isForwarded := s.MessageAnnotations.Get(message.HeaderRoutingKey).Text()
	formerExchange, _ := s.MessageAnnotations.Get(message.HeaderExchange).Text()
	stays := (string(formerExchange) == topicExchange) == (k != saysQueue) && string(formerKey) == string(s.To)
	if !isForwarded || p.l.s.c.isJMS || stays {
		return k, true
	}
	return p.kind, k != saysTopic
}

// aimAt sets the producer's target from a message's address.
func (p *producer) aimAt(s *message.Sections) error {
	n, mayDeclare := p.named, true
	if p.relays {
		if len(s.To) == 0 {
			return raise(wire.PreconditionFailed, "a message on a link without an address needs the 'to' property")
		}
		n.kind, mayDeclare = p.kindOfDestination(s)
		if string(s.To) != n.text {
			n.text = string(s.To)
		}
	}
	if n != p.named || p.isOutdated() {
		n.key = keyingOf(s)
		if err := p.aim(p.l.s.c, n); err != nil {
			return err
		}
	}
	switch t, c := &p.target, p.l.s.c; {
	case t.declares && !mayDeclare:
		t.declares, p.named = false, naming{}
	case t.declares && t.isGuess && c.names().Find(t.key) == nil && c.names().HasSubscribers(t.key):
		// The subscribers also get the message that declares the queue.
		if err := c.openTarget(t.address); err != nil {
			return err
		}
		p.noteFound()
		return p.aim(c, n)
	}
	return nil
}

// address sets the exchange and the routing key of a message.
func (p *producer) address(s *message.Sections, m *message.Published) error {
	m.Exchange, m.RoutingKey, m.Sender = p.target.exchangeBytes, p.target.keyBytes, &p.l.s.c.sender
	m.Optional, m.AlsoByName = p.target.isTopic, p.target.isBoth
	if p.target.bySubject {
		m.RoutingKey = s.Subject
		if len(s.Subject) > nameMax {
			return raise(wire.InvalidField, "a subject used as the routing key can have at most %d bytes", nameMax)
		}
	}
	return nil
}
