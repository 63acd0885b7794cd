package queue

import (
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Some queue configurations silently have no effect, or an unexpected one. The broker polls the
// functions in this file, and reports the results as problems.

// SkippedPolicies returns the matching policies that a queue ignores, because its type does not
// support one of their keys.
func (v *View) SkippedPolicies(t *topic.Topic) []policy.Skipped {
	args, err := argumentsOf(t)
	if err != nil || !t.IsDeclared() {
		return nil // every use of the queue reports the error
	}
	return v.router.Policies().Of(t.Namespace).Skipped(kindOf(args), t.Name)
}

// IgnoresSchemaArgument reports whether a queue was declared with x-schema-validation and lacks
// that setting. This happens if a release without schema support stored the argument, or if the
// setting was reset.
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
func (v *View) ParkedLetters(t *topic.Topic) int64 { return v.deadLetters.countParked(t) }
