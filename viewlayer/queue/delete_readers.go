package queue

import (
	"context"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// attachments are the callbacks of other views. They are set before the view is used.
type attachments struct {
	readers       []Readers
	subscribed    func(*topic.Topic) bool                            // may be nil
	unreadOffline func(*topic.Topic) (report func())                 // may be nil
	countHeldBack func(context.Context, *topic.Topic) (int64, error) // may be nil
	defaultType   func(namespace string) string
}

// Readers reports the positions of the Kafka groups or MQTT sessions that read the topics, on all
// nodes. For each partition with readers, it calls need at least once with an offset that a reader
// still needs.
type Readers func(topics []*topic.Topic, need func(t *topic.Topic, partition int, offset int64)) error

// AttachReaders makes until-read wait for these readers. Call it before using the view.
func (v *View) AttachReaders(r Readers) { v.attached.readers = append(v.attached.readers, r) }

// hasReaders reports whether any Kafka group or MQTT session reads the topic.
func (a *attachments) hasReaders(t *topic.Topic) (found bool, err error) {
	for _, readers := range a.readers {
		if err := readers([]*topic.Topic{t}, func(*topic.Topic, int, int64) { found = true }); err != nil {
			return false, err
		}
	}
	return found, nil
}

// lowerToReaders lowers the offset of each partition to that of its slowest reader.
func (a *attachments) lowerToReaders(t *topic.Topic, offsets []int64) error {
	for _, readers := range a.readers {
		err := readers([]*topic.Topic{t}, func(_ *topic.Topic, part int, offset int64) { offsets[part] = min(offsets[part], offset) })
		if err != nil {
			return err
		}
	}
	return nil
}

// AttachSubscribers lets a requeue at the tail ask whether MQTT sessions read a topic. Call it
// before using the view.
func (v *View) AttachSubscribers(subscribed func(*topic.Topic) bool) {
	v.attached.subscribed = subscribed
}

func (a *attachments) hasSubscribers(t *topic.Topic) bool {
	return a.subscribed != nil && a.subscribed(t)
}
