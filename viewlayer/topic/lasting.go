package topic

// OutlivesRestart reports whether the topic stays when the node ends on which it was declared. A
// queue that is not durable does so once it has been a topic of Kafka or MQTT clients, by an
// adoption, a move or a change of its ack policy: they were told that their records are on the disk
// (docs/decisions/0111-what-outlives-a-restart.md).
func (t *Topic) OutlivesRestart() bool {
	return t.Owner == "" && (t.Durable || t.Adopted || t.MovedTo != "")
}

// beginsToKeep reports whether a change of settings opens a queue that is not durable to readers of
// Kafka or MQTT. Such a queue gets the mark of an adopted one, and keeps it.
func (t *Topic) beginsToKeep(before *Topic) bool {
	isTemporary := t.Owner != "" || t.AutoDelete
	return !t.Durable && !isTemporary && before.AckPolicy == Delete && t.AckPolicy != Delete
}

// KeepsExchanges reports whether the exchanges that feed the topic must outlive a restart too. An
// AMQP application declares its exchanges and bindings at each start, and other clients cannot.
func (t *Topic) KeepsExchanges() bool {
	return t.OutlivesRestart() && (!t.IsDeclared() || t.Adopted || t.MovedTo != "")
}
