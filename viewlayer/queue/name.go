package queue

import "github.com/polylog-broker/polylog/viewlayer/topic"

// NameFor returns the queue's name for a name that an AMQP client gives. Line breaks are removed,
// unless a topic has exactly that name, as one from the first release may.
func (v *View) NameFor(namespace, given string) string {
	name := topic.WithoutLineBreaks(given)
	if name != given {
		if _, err := v.topics.Find(namespace, given); err == nil {
			return given
		}
	}
	return name
}
