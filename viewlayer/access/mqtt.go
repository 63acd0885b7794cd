package access

import (
	"bytes"

	"github.com/polylog-broker/polylog/viewlayer/internal/mqttfilter"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// An MQTT client is checked as a publisher or a binding of MQTTExchange. The methods of this file
// take MQTT's topics and filters, and are cheap enough to be called for each message.

// usesMQTT reports whether the table gives the right Publish or Read on MQTTExchange.
func (p *Principal) usesMQTT(s *state, right Right) bool {
	if s.allowsAll || Right(s.mqttRights.Load())&right != 0 {
		return s.ended == nil
	}
	if p.missing(right, Exchange(MQTTExchange)) != 0 {
		return false
	}
	s.mqttRights.Or(uint32(right))
	return true
}

// matchesExpressions applies the topic permission and the scopes to an MQTT topic or filter.
func (p *Principal) matchesExpressions(s *state, right Right, name []byte) bool {
	if !s.hasMQTTExpressions {
		return true
	}
	key := message.AppendSwapped(make([]byte, 0, nameMax), name)
	if right == Read {
		key = bytes.ReplaceAll(key, []byte("+"), []byte("*"))
	}
	return p.mayUseKey(keyQuestion{right: right, exchange: MQTTExchange, key: string(key), isMQTT: true})
}

// refuseMQTT logs and returns the refusal of an MQTT topic or filter.
func (p *Principal) refuseMQTT(right Right, name string) error {
	r := Exchange(MQTTExchange)
	p.table.refusals.log(p.table, "%s (client %s) is refused %v with the MQTT topic %s on %v in vhost %s",
		quote(p.id.Name), quote(p.clientID), right, quote(name), r, quote(p.vhost))
	return p.audited(&RefusedError{User: p.id.Name, Vhost: p.vhost, Right: right, Resource: r, Key: &name})
}

// AllowMQTTPublish checks the MQTT topic of a publish or a will. The topic of the log that stores
// the message is a question of its own. The error is a *RefusedError, and has been logged.
func (p *Principal) AllowMQTTPublish(name []byte) error {
	for again := false; ; again = true {
		s := p.current()
		if p.usesMQTT(s, Publish) && s.mqtt.allows(Publish, name) && p.matchesExpressions(s, Publish, name) {
			return allowMQTTAtBackend(p, Publish, name)
		}
		if again || !p.table.catchUpToRefuse() {
			return p.refuseMQTT(Publish, string(name))
		}
	}
}

func allowMQTTAtBackend[Text string | []byte](p *Principal, right Right, name Text) error {
	if allowed, err := backendAllowsMQTT(p, right, name, p.onAllow); allowed || err != nil {
		return err
	}
	return p.refuseMQTT(right, string(name))
}

// MayMQTTSubscribe reports whether the principal may subscribe to a filter without "$share/NAME/".
// Unless all is set, each message needs MayMQTTRead.
func (p *Principal) MayMQTTSubscribe(pattern string) (may, all bool) {
	if may, all = p.tableAllowsFilter(pattern); may {
		may, _ = backendAllowsMQTT(p, Read, pattern, p.onMay)
	}
	return may, may && all
}

func (p *Principal) tableAllowsFilter(pattern string) (may, all bool) {
	s := p.current()
	if !p.usesMQTT(s, Read) || s.hasMQTTExpressions && !p.matchesExpressions(s, Read, []byte(pattern)) {
		return false, false
	}
	return s.mqtt.reach(pattern, mqttfilter.Overlaps)
}

// AllowMQTTSubscribe is like MayMQTTSubscribe, but logs a refusal and returns a *RefusedError.
func (p *Principal) AllowMQTTSubscribe(pattern string) error {
	may, _ := p.tableAllowsFilter(pattern)
	if !may && p.table.catchUpToRefuse() {
		may, _ = p.tableAllowsFilter(pattern)
	}
	if !may {
		return p.refuseMQTT(Read, pattern)
	}
	return allowMQTTAtBackend(p, Read, pattern)
}

// MayMQTTRead reports whether the principal may get a message that matches one of its
// subscriptions.
func (p *Principal) MayMQTTRead(name []byte) bool {
	s := p.current()
	return p.usesMQTT(s, Read) && s.mqtt.allows(Read, name)
}

// MayUseByMQTT reports whether an MQTT client has the right Put or Read on a topic of the log. For
// an MQTT topic the rights on MQTTExchange are enough, unless an ACL denies the topic.
func (p *Principal) MayUseByMQTT(right Right, t *topic.Topic) bool {
	if !t.IsMQTT() {
		return p.May(right, Topic(t))
	}
	return !p.current().hasDenies || !p.Denies(right, Topic(t))
}

// AllowUseByMQTT is like MayUseByMQTT, but logs a refusal and returns a *RefusedError.
func (p *Principal) AllowUseByMQTT(right Right, t *topic.Topic) error {
	switch {
	case p.features.Resources && !t.IsMQTT():
		return p.Allow(right, Topic(t))
	case p.MayUseByMQTT(right, t), p.table.catchUpToRefuse() && p.MayUseByMQTT(right, t):
		return nil
	case t.IsMQTT():
		return p.refuse(right, Topic(t))
	}
	e := p.refusal(right, Topic(t))
	p.table.refusals.log(p.table, "%s (client %s) is refused %v on %v in vhost %s; with the setting %s=true, MQTT would not need that right%s",
		quote(p.id.Name), quote(p.clientID), right, Topic(t), quote(p.vhost), topic.ConfigMQTT, e.tail())
	return p.audited(e)
}

// AllowCreationByMQTT checks a publish whose topic of the log does not exist yet. Only a deny
// refuses it, because the message can be stored without creating the topic (mqttcreate.go). The
// error is a *RefusedError, and has been logged.
func (p *Principal) AllowCreationByMQTT(name string) error {
	for _, right := range []Right{Create, Put} {
		denied := p.Denies(right, TopicNamed(name))
		if denied && p.table.catchUpToRefuse() {
			denied = p.Denies(right, TopicNamed(name))
		}
		if denied {
			return p.refuse(right, TopicNamed(name))
		}
	}
	return nil
}
