package rabbitmq

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Only one policy applies to a queue. So a new policy that says nothing about the ack policy ends
// that of another, and the queue's Kafka groups and MQTT sessions can begin to miss messages.

// keepingQueues returns the queues of the call's vhost in which a policy may keep settled records.
func (c *call) keepingQueues() ([]*topic.Topic, error) {
	all, err := c.Topics.List(c.Vhost)
	return slices.DeleteFunc(all, func(t *topic.Topic) bool {
		return t.Imposed() == nil || t.Unmoved().ChosenPolicy() == topic.Delete
	}), err
}

// endedKeeping returns a warning for each policy whose queues no longer keep settled records. It
// names no queue, because a policymaker may not be allowed to see them.
func (c *call) endedKeeping(before []*topic.Topic) (warnings []string) {
	ended := map[string]int{}
	for _, t := range before {
		if now, err := c.Topics.Current(t); err == nil && keepsLess(now.Unmoved(), t.Unmoved()) {
			ended[fmt.Sprintf("ack-policy=%v of the policy %q", t.Unmoved().AckPolicy, queue.AppliedTo(t).Policy)]++
		}
	}
	for _, what := range slices.Sorted(maps.Keys(ended)) {
		warnings = append(warnings, fmt.Sprintf("%s no longer applies to %d queues, so Kafka groups and MQTT sessions can miss their "+
			"acknowledged messages; only one policy applies to a queue, so add the key to that policy", what, ended[what]))
	}
	return warnings
}

// keepsLess reports whether a queue that kept settled records now deletes them sooner.
func keepsLess(now, before *topic.Topic) bool {
	return now.AckPolicy != before.AckPolicy && now.AckPolicy != topic.Retain
}

// skipped returns warnings about the objects that match a policy but are not affected by it. It
// counts only objects that the caller may see, because patterns could otherwise be used to probe
// for names.
func (c *call) skipped(p policy.Policy) (warnings []string) {
	for _, visible := range c.Visible() {
		all, err := c.QueuesOf(visible)
		if err != nil {
			return nil // the policy is stored, so the call must succeed
		}
		s := queue.SkipsOf(p, all)
		skips := fmt.Sprintf("the %s %q of vhost %q does not apply to", p.Title(), p.Name, p.Vhost)
		if s.Queues > 0 {
			warnings = append(warnings, fmt.Sprintf("%s %d of the matching queues, because their type lacks a key (%s)",
				skips, s.Queues, strings.Join(s.Keys, ", ")))
		}
		if s.Topics > 0 {
			warnings = append(warnings, fmt.Sprintf("%s %d of the matching topics, because they were not declared as queues", skips, s.Topics))
		}
	}
	return warnings
}

func joinWarnings(warnings []string) string {
	return strings.Join(slices.DeleteFunc(warnings, func(w string) bool { return w == "" }), "; ")
}
