package queue

import (
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A queue can be set up in ways that have no effect, or not the expected one, without an error for
// anybody. The broker asks for them from time to time, and shows them as problems.

// SkippedPolicies returns the policies that a queue passes over because its type lacks a key.
func (v *View) SkippedPolicies(t *topic.Topic) []policy.Skipped {
	args, err := argumentsOf(t)
	if err != nil || !t.IsDeclared() {
		return nil // every use of the queue reports the error
	}
	return v.router.Policies().Of(t.Namespace).Skipped(kindOf(args), t.Name)
}

// IgnoresSchemaArgument reports whether a queue was declared with x-schema-validation and lacks
// that setting. A release without schemas has stored the argument without reading it, or it was
// reset.
func IgnoresSchemaArgument(t *topic.Topic) bool {
	if t.Config[topic.ConfigSchemaValidation] != "" || t.SchemaRule() != nil {
		return false
	}
	args, _ := argumentsOf(t) // every use of the queue reports the error
	value, _ := args.Get("x-schema-validation")
	text, _ := value.Text()
	return string(text) == "id" || string(text) == "payload"
}

// ParkedLetters returns how many dead letters of a queue wait for a target.
func (v *View) ParkedLetters(t *topic.Topic) int64 { return v.letters.countParked(t) }
