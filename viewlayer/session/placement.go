package session

import (
	"bytes"
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// topicHeader holds the MQTT topic of a record that a rule has placed. It precedes the publisher's
// user properties, and is not sent to subscribers.
const topicHeader = "mqtt-topic"

var topicHeaderName = []byte(topicHeader)

// placer chooses the topic of the log for publishes. It reuses its memory.
type placer struct {
	rules  *ruleSet
	name   []byte
	stored message.MQTT
}

// place returns the log topic for a publish, and the message in its stored form, whose Topic field
// holds the record key. Both are valid until the next call.
func (p *placer) place(m *message.MQTT) (home []byte, stored *message.MQTT) {
	for i := range p.rules.current {
		if r := &p.rules.current[i]; matchesTopic(r.Filter, m.Topic) {
			p.name = append(p.name[:0], r.Topic...)
			return p.name, p.withTopicHeader(m, levelOf(m.Topic, r.Key))
		}
	}
	home = message.HomeOf(m.Topic)
	if hasTopicHeader(m) && p.rules.names(string(home)) {
		return home, p.withTopicHeader(m, m.Topic) // otherwise the client's property would be mistaken for the broker's
	}
	return home, m
}

func (p *placer) withTopicHeader(m *message.MQTT, key []byte) *message.MQTT {
	user := append(p.stored.User[:0], record.RecordHeader{Key: topicHeaderName, Value: m.Topic})
	p.stored = *m
	p.stored.Topic, p.stored.User = key, append(user, m.User...)
	return &p.stored
}

// reset releases the last message's memory.
func (p *placer) reset() {
	clear(p.stored.User)
	p.stored = message.MQTT{User: p.stored.User[:0]}
}

// levelOf returns level n of an MQTT topic, counted from 1, or the whole topic if it has none.
func levelOf(name []byte, n int) []byte {
	for level := range bytes.SplitSeq(name, []byte("/")) {
		if n--; n == 0 {
			return level
		}
	}
	return name
}

func hasTopicHeader(m *message.MQTT) bool {
	return len(m.User) > 0 && string(m.User[0].Key) == topicHeader
}

// restoreTopics restores the MQTT topics of entries that rules have placed in a log topic. The
// header is trusted only where a rule can have written it, so a Kafka program that copies records
// to another topic does not publish them again.
func (v *View) restoreTopics(topic string, entries []entry) error {
	rs, err := v.rules()
	if err != nil || !rs.names(topic) {
		return err
	}
	for i := range entries {
		m := &entries[i].MQTT
		if !hasTopicHeader(m) || !message.IsMQTTTopic(m.User[0].Value) {
			continue
		}
		name := m.User[0].Value
		placed := func(r Rule) bool { return r.Topic == topic && matchesTopic(r.Filter, name) }
		if slices.ContainsFunc(rs.known, placed) || string(message.HomeOf(name)) == topic {
			m.Topic, m.User = name, m.User[1:]
		}
	}
	return nil
}

// manyTopics is the number of implicit topics in a vhost at which the broker logs a suggestion to
// use rules.
const manyTopics = 1000

// topicAdvice decides when to count a vhost's implicit topics.
type topicAdvice struct {
	mu   sync.Mutex
	wait map[string]int // by namespace: creations until the next count; negative once it is logged
}

// adviseRules is called when a publish has created a topic. It logs one line for a vhost with
// manyTopics implicit topics.
func (v *View) adviseRules(namespace string) {
	a := &v.advice
	a.mu.Lock()
	defer a.mu.Unlock()
	if wait := a.wait[namespace]; wait < 0 {
		return
	} else if wait > 1 {
		a.wait[namespace]--
		return
	}
	topics, _ := v.topics.List(namespace) // after an error the count is repeated later
	implicit := 0
	for _, t := range topics {
		if t.Implicit == topic.ImplicitMQTT {
			implicit++
		}
	}
	a.wait[namespace] = manyTopics - implicit
	if implicit >= manyTopics {
		a.wait[namespace] = -1
		v.opts.log.Warnf("vhost %q has %d implicit topics, because each distinct first level of an MQTT topic "+
			"creates one; use mqtt.rules to store the messages of many devices in one topic", namespace, implicit)
	}
}
