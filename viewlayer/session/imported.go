package session

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// SkippedError says why ImportRetained has skipped a topic's message.
type SkippedError struct {
	Topic string
	Err   error
}

func (e *SkippedError) Error() string {
	return fmt.Sprintf("the retained message of %.200q is left out: %v", e.Topic, e.Err)
}

func (e *SkippedError) Unwrap() error { return e.Err }

// ImportRetained durably stores another broker's messages as retained messages. It does not publish
// them, so current subscribers and queues get nothing. It skips messages that no client could
// publish here, and those that would replace a message published here, and returns a *SkippedError
// for each. After any other error, such as ErrRetained or an *access.RefusedError, nothing is
// stored.
func (v *View) ImportRetained(p *access.Principal, messages []message.MQTT) (skipped []error, err error) {
	a := &appender{v: v, namespace: p.Vhost(), now: v.now(), writer: importWriter, retained: map[string]*message.MQTT{}}
	for i := range messages {
		m := &messages[i]
		if err := checkMessage(m); err != nil {
			skipped = append(skipped, &SkippedError{string(m.Topic), err})
			continue
		}
		if err := p.AllowMQTTPublish(m.Topic); err != nil {
			return nil, err
		}
		if here := v.publishedRetained(p.Vhost(), string(m.Topic)); here != nil {
			if !bytes.Equal(here.Payload, m.Payload) {
				skipped = append(skipped, &SkippedError{string(m.Topic), errPublishedHere})
			}
			continue
		}
		m.Retain, m.Publisher, m.QoS = true, 0, min(m.QoS, 2)
		a.retained[string(m.Topic)] = m
	}
	if err := a.build(); err != nil {
		return nil, err
	}
	a.txn.Wait = logstore.Durable
	return skipped, v.commit(a.txn)
}

var errPublishedHere = errors.New("a client has published another one here, which may be newer; delete that to import this")

// importWriter marks the retained messages that an import has stored. It is negative, so that they
// never count as newer than a will.
const importWriter = -2

// publishedRetained returns the retained message of a topic, unless an import has stored it.
func (v *View) publishedRetained(namespace, mqttTopic string) *entry {
	name := scoped(namespace, mqttTopic)
	if raw, exists := v.store.Get(retainedPrefix + name); !exists || v.retainedWriter(name, raw) == importWriter {
		return nil
	}
	e, _ := v.retained(namespace, mqttTopic) // an unreadable message may be replaced
	return e
}
