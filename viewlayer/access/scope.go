package access

import (
	"cmp"
	"slices"
	"strings"
)

// scopes holds the scopes of a token that apply in one vhost.
type scopes []Scope

func (t *Token) scopesIn(vhost string) (list scopes) {
	if t == nil {
		return nil
	}
	for _, s := range t.Scopes {
		if matchWildcard(s.Vhost, vhost) {
			s.Name, s.Key = fillVhost(s.Name, vhost), fillVhost(s.Key, vhost)
			list = append(list, s)
		}
	}
	return list
}

// forMQTT returns the token's scopes with their MQTTKeys, or nil if it has none.
func (t *Token) forMQTT() *Token {
	if t == nil || len(t.MQTTKeys) == 0 {
		return nil
	}
	list := slices.Clone(t.Scopes)
	for i := range list {
		list[i].Key = cmp.Or(t.MQTTKeys[i], list[i].Key)
	}
	return &Token{Scopes: list}
}

// withoutSlashedNames converts MQTT scopes to scopes for AMQP keys on MQTTExchange. A variable that
// MQTT leaves unfilled stays unfilled, because "a/b" in a key is the MQTT level of the user "a.b".
// Braces in a value are escaped.
func (list scopes) withoutSlashedNames(forMQTT scopes) scopes {
	list = slices.Clone(list)
	for i, s := range forMQTT {
		if strings.Count(s.Key, "{") > strings.Count(list[i].Key, "{") {
			list[i] = s
		}
	}
	return list
}

var scopeEscapes = strings.NewReplacer("%", "%25", "*", "%2A")

// fillVhost replaces {vhost} in a part of a scope with literal text.
func fillVhost(part, vhost string) string {
	return strings.ReplaceAll(part, "{vhost}", scopeEscapes.Replace(asText("{vhost}", vhost, Read)))
}

// permission returns the scopes as one permission.
func (list scopes) permission() *permissionRow {
	matcher := func(permission string) matcher {
		return func(name string) (bool, error) {
			return slices.ContainsFunc(list, func(s Scope) bool {
				return s.Permission == permission && matchWildcard(s.Name, name)
			}), nil
		}
	}
	return &permissionRow{configure: matcher("configure"), write: matcher("write"), read: matcher("read")}
}

func (s Scope) hasAllKeys() bool { return s.Key == "" || s.Key == "*" }

// limitKeys reports whether a scope on the exchange names some keys only.
func (list scopes) limitKeys(exchange string) bool {
	return slices.ContainsFunc(list, func(s Scope) bool { return !s.hasAllKeys() && matchWildcard(s.Name, exchange) })
}

// allowKey reports whether a scope with this permission covers a key of the exchange. As in
// RabbitMQ, a scope without a key part covers no key: a device needs such scopes for its queue.
func (list scopes) allowKey(permission, exchange, key string) bool {
	return slices.ContainsFunc(list, func(s Scope) bool {
		return s.Permission == permission && matchWildcard(s.Name, exchange) && s.Key != "" && matchWildcard(s.Key, key)
	})
}
