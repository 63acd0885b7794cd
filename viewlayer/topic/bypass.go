package topic

import "fmt"

// During a migration, a queue can also have workers at the old broker. A message that is published
// and consumed there bypasses the log, so the queue's readers would miss it without noticing.

// BypassedError means that a queue cannot be read, because it has workers at another broker.
type BypassedError struct{ Name string }

func (e *BypassedError) Error() string {
	return fmt.Sprintf("queue '%s' has workers at RabbitMQ, whose messages a reader would miss; move them first, or read a bound topic", e.Name)
}

// AdmitReader returns a *BypassedError if a reader would miss messages of the topic. It also notes
// an incident, because most requests cannot carry the reason.
func (c *Catalog) AdmitReader(t *Topic) error {
	if !t.IsQueue() || c.isBypassed == nil || !c.isBypassed(t.Namespace, t.Name) {
		return nil
	}
	c.NoteIncident(IncidentReaderRefused, t.Namespace, t.Name, 1, nil)
	return &BypassedError{t.Name}
}

// AdmitConsumer is like AdmitReader for a Kafka consumer. The group that a queue was moved to is
// one of its workers. A fetch names no group, so with "" the consumer may belong to that group.
func (c *Catalog) AdmitConsumer(t *Topic, group string) error {
	if t.MovedTo != "" && (group == "" || group == t.MovedTo) {
		return nil
	}
	return c.AdmitReader(t)
}
