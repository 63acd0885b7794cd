package queue

import (
	"fmt"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A delay queue has no consumer, and dead-letters its messages when they expire. Applications use
// such queues for retries.

// IsDelayQueue reports whether the queue looks like one, by its own TTL or its next message's.
func (q *Queue) IsDelayQueue() bool {
	_, is := q.v.delayRule(q.Topic().Latest())
	return is
}

// DelayWarnings warns if a queue that moves to a group is a delay queue, or if delay queues hold
// messages for it. A request without topics stands for a plain move.
func (q *Queue) DelayWarnings(request Cutover) (warnings []string) {
	t := q.Topic().Latest()
	if q.IsDelayQueue() {
		warnings = append(warnings, fmt.Sprintf("queue %q looks like a delay queue, because its messages expire into a dead-letter exchange "+
			"and it has no consumer; a group's messages never expire, so leave a delay queue unmoved, or undo the move with -from-group", t.Name))
	}
	var rules []exchange.DeadLetterRule
	others, _ := q.v.topics.List(t.Namespace) // an error only omits the warning
	for _, other := range others {
		if other.ID == t.ID || other.MovedTo != "" || !q.v.storesRecords(other) {
			continue
		}
		if rule, is := q.v.delayRule(other); is {
			rules = append(rules, rule)
		}
	}
	fate := "the group gets them when they expire, so keep the delay queue"
	if request.Topics != nil {
		fate = "those that match none of the topics go to the queue, so keep its consumers running until the delay queue is empty"
	}
	for _, delay := range q.v.router.DeadLetterSources(t, rules) {
		source, err := q.v.queue(delay)
		if err != nil {
			continue
		}
		if n, _ := source.Ready(); n > 0 && request.mayName(delay) {
			warnings = append(warnings, fmt.Sprintf("the delay queue %q has up to %d pending retries for queue %q; %s", delay.Name, n, t.Name, fate))
		} else if n > 0 {
			warnings = append(warnings, fmt.Sprintf("a delay queue may have pending retries for queue %q; %s", t.Name, fate))
		}
	}
	return warnings
}

func (v *View) storesRecords(t *topic.Topic) bool {
	for _, sh := range t.Shards {
		if n, _ := v.store.Live(sh); n > 0 { // a deleted topic counts as empty
			return true
		}
	}
	return false
}

// delayRule returns where a delay queue sends its messages, and false for any other topic.
func (v *View) delayRule(t *topic.Topic) (rule exchange.DeadLetterRule, is bool) {
	if !hasRules(t) {
		return rule, false
	}
	r, err := rulesOf(t.Unmoved(), v.requeue)
	if err != nil || r.deadLetters.exchange == nil || v.countConsumers(t.ID) > 0 {
		return rule, false
	}
	rule = exchange.DeadLetterRule{Queue: t, Exchange: string(r.deadLetters.exchange), RoutingKey: r.deadLetters.routingKey}
	return rule, r.ttl != never || v.headExpires(t, &r)
}

// headExpires reports whether the next message of a partition has a TTL.
func (v *View) headExpires(t *topic.Topic, r *rules) bool {
	f := v.finders.Get().(*finder)
	defer v.recycle(f)
	cursors, _ := v.readCursors(t) // an error only omits the warning
	for i, c := range cursors {
		for it, err := range f.between(v.store, t.Shards[i], c.at, maxOffset) {
			if err != nil || r.deadline(i, it) == never {
				break
			}
			return true
		}
	}
	return false
}
