package queue

// NoteGroup says that a consumer has got a message of a group, such as one with a JMSXGroupID.
// Other brokers keep a group with one consumer, and a queue does not. So a node warns once for each
// queue whose consumers compete.
func (q *Queue) NoteGroup() {
	reported := &q.v.states.of(q.Topic()).groupsReported
	if !reported.Load() && !q.rules().singleActive && q.Consumers() > 1 && !reported.Swap(true) {
		q.v.log.Warnf("queue '%s' in vhost '%s': its messages have a group-id, and each group is split among its consumers; "+
			"to keep a group with one consumer, use x-single-active-consumer, and an x-consistent-hash exchange for several such queues",
			q.t.Name, q.t.Namespace)
	}
}
