package session

import (
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// During a migration from RabbitMQ, the importer cannot relay the messages that a queue's workers
// consume there (topic/bypass.go), so the queue's subscribers would miss them.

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
