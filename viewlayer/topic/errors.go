package topic

import "fmt"

// UnknownError means that there is no topic of this name.
type UnknownError struct{ Namespace, Name string }

func (e *UnknownError) Error() string {
	return fmt.Sprintf("no topic or queue '%s' in vhost '%s'", e.Name, e.Namespace)
}

// UnknownIDError means that no topic has this ID.
type UnknownIDError struct{ ID ID }

func (e *UnknownIDError) Error() string { return fmt.Sprintf("no topic has the id %x", e.ID[:]) }

// ExistsError means that a topic of this name already exists.
type ExistsError struct{ Topic *Topic }

func (e *ExistsError) Error() string {
	t := e.Topic
	text := fmt.Sprintf("topic '%s' exists already in vhost '%s'", t.Name, t.Namespace)
	if t.Implicit == ImplicitMQTT && t.IsMQTT() { // the caller's topic would have been closed to devices
		text += fmt.Sprintf("; an MQTT publish has created it, and devices can read and write it unless you set %s=false", ConfigMQTT)
	}
	return text
}

// PartitionsError means that a topic cannot have the requested number of partitions.
type PartitionsError struct{ Got int }

func (e *PartitionsError) Error() string {
	return fmt.Sprintf("a topic must have 1 to %d partitions, not %d", PartitionsMax, e.Got)
}

// ConfigError means that a topic's configuration has a key that does not exist, or a value that the
// key cannot have.
type ConfigError struct{ Key, Value, Reason string }

func (e *ConfigError) Error() string {
	return fmt.Sprintf("topic configuration %.100s=%.100s: %s", e.Key, e.Value, e.Reason)
}
