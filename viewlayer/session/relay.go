package session

import (
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// During a migration from RabbitMQ, the importer relays the messages of that broker's amq.topic to
// message.BridgeTopic. RabbitMQ turns both the slashes and the dots of an MQTT topic into dots, so
// "v1.0/alarm" and "v1/0/alarm" have one routing key there, and match the same subscriptions.

// relayedFiltersMax bounds the bindings that the importer keeps at the source for subscribers.
const relayedFiltersMax = 1000

// RelayKeys returns binding keys for amq.topic that match at least what the sessions of a namespace
// subscribe to.
func (v *View) RelayKeys(namespace string) (keys []string) {
	prefix := filterPrefix + scoped(namespace, "")
	for from, filters := prefix, 0; ; filters++ {
		stored, _, _ := v.store.Seek(from)
		rest, found := strings.CutPrefix(stored, prefix)
		if !found {
			slices.Sort(keys)
			return slices.Compact(keys)
		}
		pattern, _, _ := strings.Cut(rest, "\x00")
		if filters == relayedFiltersMax || len(pattern) > topic.AMQPNameMax {
			return []string{"#"}
		}
		if !strings.HasPrefix(pattern, "$") { // each broker has its own system topics
			key := strings.ReplaceAll(string(message.AppendSwapped(nil, []byte(pattern))), "+", "*")
			keys = append(keys, key, strings.ReplaceAll(key, "/", "."))
		}
		from = prefix + pattern + "\x01" // after the filter's other subscribers
	}
}

// CreateBridge creates message.BridgeTopic, unless it exists.
func (v *View) CreateBridge(namespace string) error {
	_, err := v.findOrCreate(namespace, []byte(message.BridgeTopic))
	return err
}

// RelayedKeys returns the routing keys under which a relayed message reaches all subscriptions that
// it would reach at RabbitMQ. That is one key, unless their filters disagree about its dots.
func (v *View) RelayedKeys(namespace string, routingKey []byte) (keys [][]byte) {
	name := message.AppendSwapped(nil, routingKey)
	if checkTopic(name) != nil || name[0] == '$' {
		return [][]byte{routingKey}
	}
	s := spellingSearch{v: v, namespace: namespace, routingKey: string(routingKey), name: string(name)}
	s.walk("", "", s.name)
	// A topic with more dots may match the other filters too, by their wildcards.
	slices.SortStableFunc(s.found, func(a, b spelling) int { return strings.Count(b.name, ".") - strings.Count(a.name, ".") })
	var names [][]byte
	for _, f := range s.found {
		if !slices.ContainsFunc(names, func(name []byte) bool { return matchesTopic(f.pattern, name) }) {
			names, keys = append(names, []byte(f.name)), append(keys, message.AppendSwapped(nil, []byte(f.name)))
		}
	}
	if len(keys) == 0 {
		return [][]byte{routingKey}
	}
	return keys
}

// spelling is a subscribed pattern, and a message's topic with the dots that the pattern needs.
type spelling struct{ pattern, name string }

// spellingSearch finds the patterns that match a topic if any of its slashes may be a dot.
type spellingSearch struct {
	v                           *View
	namespace, routingKey, name string
	found                       []spelling
}

func (s *spellingSearch) prefix(pattern string) string {
	return filterPrefix + scoped(s.namespace, pattern)
}

// walk visits the stored filters that begin with pattern, which has matched the topic up to rest.
func (s *spellingSearch) walk(pattern, spelled, rest string) {
	if !s.v.anyUnder(s.prefix(pattern)) {
		return
	}
	s.note(pattern+"#", spelled+rest)
	word, rest, more := strings.Cut(rest, "/")
	for _, want := range [...]string{word, "+"} {
		if more {
			s.walk(pattern+want+"/", spelled+word+"/", rest)
			s.walk(pattern+want+".", spelled+word+".", rest)
		} else {
			s.note(pattern+want, spelled+word)
			s.note(pattern+want+"/#", spelled+word)
		}
	}
}

// note records a pattern that has a subscriber. A changed topic needs one who may read the original
// key, as at RabbitMQ. Otherwise a dot in a filter would get around a denied topic.
func (s *spellingSearch) note(pattern, name string) {
	for rest := range s.v.under(s.prefix(pattern) + "\x00") {
		_, client, _ := strings.Cut(rest, "\x00") // after the name of a shared subscription
		id := sessionID(scoped(s.namespace, client))
		if name == s.name || s.v.rightsOf(id).MayUseKey(access.Read, message.TopicExchange, s.routingKey) {
			s.found = append(s.found, spelling{pattern, name})
			return
		}
	}
}
