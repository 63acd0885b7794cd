package session

import (
	"errors"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// During a migration from RabbitMQ, subscribers need the messages that are published there. The
// importer relays those of amq.topic. It cannot relay those that a queue's workers consume there
// (topic/bypass.go).

// readsQueue reports whether a filter asks for a queue's messages. A leading wildcard, or the name
// of a queue that is bound to amq.topic, asks for that exchange's messages, as it does at RabbitMQ.
func (v *View) readsQueue(p *access.Principal, f filter, t *topic.Topic) bool {
	return f.home() == t.Name && !v.opts.Router.IsBoundToTopicExchange(t) && mayReadTopic(p, t)
}

// admitReader refuses a subscription that would miss messages of a queue.
func (v *View) admitReader(p *access.Principal, namespace string, f filter) error {
	t, err := v.topics.Find(namespace, f.home())
	if err == nil && reaches(f.home(), t) && v.readsQueue(p, f, t) {
		return v.topics.AdmitReader(t)
	}
	return nil // reading the topic reports its other errors
}

// ReadsQueue reports whether any session, online or offline, is a reader of a queue.
func (v *View) ReadsQueue(t *topic.Topic) (bool, error) {
	rs, err := v.rules()
	if err != nil {
		return false, err
	}
	for id, f := range v.subscriptionsTo(t, rs) {
		if v.readsQueue(v.rightsOf(id), f, t) {
			return true, nil
		}
	}
	return false, nil
}

// relayedFiltersMax bounds the bindings that the importer keeps at the source for subscribers.
const relayedFiltersMax = 1000

// RelayKeys returns binding keys for amq.topic that match at least what the sessions of a namespace
// subscribe to. Such messages belong in message.BridgeTopic. Too many filters are cut to their
// first levels, but no further than necessary, because everything that matches is stored.
func (v *View) RelayKeys(namespace string) []string {
	prefix := filterPrefix + scoped(namespace, "")
	keys, isCut := v.keysUpTo(prefix, topic.AMQPNameMax)
	for levels := 3; len(keys) > relayedFiltersMax; levels-- {
		keys, isCut = v.keysUpTo(prefix, levels)
	}
	if isCut && v.hasDottedFilter(prefix) {
		keys = append(keys, "/") // the importer recognizes such filters by a slash in a key
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// keysUpTo returns the keys of the filters, cut to a number of levels and to the length of a key.
// It stops once there are too many.
func (v *View) keysUpTo(prefix string, levels int) (keys []string, isCut bool) {
	for from := prefix; len(keys) <= relayedFiltersMax; {
		stored, _, _ := v.store.Seek(from)
		rest, found := strings.CutPrefix(stored, prefix)
		if !found {
			break
		}
		pattern, _, _ := strings.Cut(rest, "\x00")
		from = prefix + pattern + "\x01"         // after the filter's other subscribers
		if strings.HasPrefix(pattern, "$SYS/") { // each broker has its own system topics
			continue
		}
		if len(pattern) > topic.AMQPNameMax || strings.Count(pattern, "/") >= levels {
			stem := firstLevels(pattern[:min(len(pattern), topic.AMQPNameMax-1)], levels)
			pattern, from, isCut = stem+"#", prefix+stem+"\xff", true // UTF-8 never has that byte
		}
		keys = append(keys, strings.ReplaceAll(string(message.AppendSwapped(nil, []byte(pattern))), "+", "*"))
	}
	return keys, isCut
}

// firstLevels returns a pattern up to and including its nth slash, or its last one.
func firstLevels(pattern string, n int) string {
	levels := strings.SplitAfterN(pattern, "/", n+1)
	return strings.Join(levels[:len(levels)-1], "")
}

func (v *View) hasDottedFilter(prefix string) (found bool) {
	v.store.Scan(prefix, func(stored string, _ []byte) bool {
		pattern, _, _ := strings.Cut(stored[len(prefix):], "\x00")
		found = strings.Contains(pattern, ".")
		return !found
	})
	return found
}

// IsReservedKey reports whether a routing key of amq.topic names a topic to which no client may
// publish. A relay of all keys receives such messages from the source too.
func IsReservedKey(routingKey []byte) bool {
	return errors.Is(checkTopic(message.AppendSwapped(nil, routingKey)), ErrReserved)
}

// CreateBridge creates message.BridgeTopic, unless it exists.
func (v *View) CreateBridge(namespace string) error {
	_, err := v.findOrCreate(namespace, []byte(message.BridgeTopic))
	return err
}
