package access

import "github.com/polylog-broker/polylog/viewlayer/topic"

// AllowForwarding checks a declaration or setting that makes the broker publish a resource's
// messages to an exchange: a dead-letter exchange, an alternate exchange, or route.exchange. The
// key is nil if the messages keep their own.
//
// The default exchange reaches any queue by its name, so it needs put on the key's queue or,
// without a key, on all queues. As in RabbitMQ, the declarer's key rules do not apply to forwarded
// messages.
func (p *Principal) AllowForwarding(topics *topic.Catalog, source Resource, exchange string, key []byte) error {
	if err := p.Allow(Read, source); err != nil {
		return err
	}
	if exchange == "" && key != nil {
		return p.Allow(Put, FindQueue(topics, p.vhost, string(key)))
	}
	if err := p.Allow(Publish, Exchange(exchange)); err != nil {
		return err
	}
	if s := p.current(); exchange == "" && (s.hasDenies || s.limitsMQTT) {
		return p.refuse(Put, QueueNamed(Everyone))
	}
	return nil
}

// HasKeyRules reports whether a rule for this very principal limits its keys on an exchange. The
// patterns of an ACL file do not count: they are meant for devices, not for every Kafka producer.
func (p *Principal) HasKeyRules(exchange string) bool {
	s := p.current()
	if !s.limitsKeys {
		return false
	}
	return p.features.Keys || s.topics[exchange] != nil || s.scopes.limitKeys(exchange) ||
		exchange == MQTTExchange && s.hasOwnMQTTRules
}
