package queue

// ShowsCounters reports whether deliveries show how often a message was requeued. A plain classic
// queue adds no header, because some clients refuse a message with a header that is not a string.
func (q *Queue) ShowsCounters() bool {
	r := q.rules()
	return r.counted || r.limit >= 0 || r.retry.enabled() || q.v.alwaysShowCounters
}

// endlessRequeues is the number of requeues, not counting failures, after which a message is
// logged.
const endlessRequeues = 1000

// reportEndless logs a message that was requeued endlessRequeues times without a failure. A node
// does so once for each queue, since a consumer that requeues one message often requeues them all.
func (q *Queue) reportEndless(part int, offset int64) {
	if !q.v.states.of(q.Topic()).endlessReported.Swap(true) {
		q.v.log.Warnf("queue '%s' in vhost '%s': the message at offset %d of partition %d was requeued %d times in ways that "+
			"x-delivery-limit does not count, such as basic.nack; to give up on such messages, use basic.reject and a limit",
			q.t.Name, q.t.Namespace, offset, part, endlessRequeues)
	}
}
