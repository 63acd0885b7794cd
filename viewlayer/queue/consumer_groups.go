package queue

// NoteGroup is called when a message with a group ID, such as JMSXGroupID, is delivered. Unlike
// other brokers, Polylog does not pin a message group to one consumer. Each node therefore warns
// once per queue that has competing consumers.
func (q *Queue) NoteGroup() {
	reported := &q.v.states.of(q.Topic()).groupsReported
	if !reported.Load() && !q.rules().singleActive && q.Consumers() > 1 && !reported.Swap(true) {
		q.v.log.Warnf("queue '%s' in vhost '%s': its messages have a group-id, and each group is split among its consumers; "+
			"to keep a group with one consumer, use x-single-active-consumer, and an x-consistent-hash exchange for several such queues",
			q.t.Name, q.t.Namespace)
	}
}
