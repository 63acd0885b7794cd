package queue

import "github.com/polylog-broker/polylog/viewlayer/topic"

// DeclaredSpec returns the topic that a queue's arguments alone would create.
func (v *View) DeclaredSpec(t *topic.Topic) (topic.Spec, error) {
	arguments, err := argumentsOf(t)
	if err != nil {
		return topic.Spec{}, err
	}
	return v.specOf(Declaration{Namespace: t.Namespace, Name: t.Name, Durable: t.Durable, AutoDelete: t.AutoDelete, Arguments: arguments})
}
