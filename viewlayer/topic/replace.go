package topic

import "slices"

// Replacing returns the changes, followed by a Reset for each of Kafka's settings that is explicit
// and that the changes do not name. The settings that Kafka lacks stay: a tool that does not know
// ack.policy must not make a queue delete what it retains.
func (t *Topic) Replacing(changes []Change) []Change {
	for _, s := range kafkaSettings {
		if t.IsExplicit(s.Name) && !namesSetting(changes, s.Name) {
			changes = append(changes, Change{Op: Reset, Name: s.Name})
		}
	}
	return changes
}

func namesSetting(changes []Change, name string) bool {
	return slices.ContainsFunc(changes, func(c Change) bool { return c.Name == name })
}
