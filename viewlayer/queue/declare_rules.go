package queue

import (
	"time"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// rules are what a queue's declaration, its policies and its topic's settings say. A rules value
// never changes: a changed topic replaces it. An operation whose steps must agree loads it once.
type rules struct {
	topic *topic.Topic // the version that the rules were read from

	placement   Placement
	timeout     time.Duration // how long a message may be held; 0: for ever
	limit       int64         // a message that failed more often dies; negative: never
	counted     bool          // deliveries show the count of failures
	ttl         int64         // ms that a message may wait, or never
	earlierTTLs ttlSteps      // of the messages that arrived before a policy changed the TTL
	expires     time.Duration // how long the queue may be unused; 0: for ever
	dedupWindow int64         // ms for which an id is remembered; 0: no deduplication
	stream      bool          // consumers take nothing away, see stream.go
	letters     deadLettering
	length      lengthLimit

	hasDefaultLimit bool // no argument or policy has chosen the delivery limit

	priorityMax  uint8 // of a classic queue; 0: it has no priorities
	singleActive bool  // one consumer at a time is served
	retry        retryRules
}

// retains reports whether settling a message leaves its record in the log.
func (r *rules) retains() bool { return r.topic.AckPolicy != topic.Delete }

// rules returns the rules that this node knows. They may lag behind the log for a moment.
func (q *Queue) rules() *rules { return q.current.Load() }

// latestRules returns the rules of the topic as the log has it now. It costs one look-up of a key
// if the topic has not changed. A deleted queue keeps its last rules.
func (q *Queue) latestRules() *rules {
	for {
		old := q.rules()
		t, err := q.v.current(old.topic)
		if err != nil || t == old.topic {
			return old
		}
		r, err := rulesOf(t, q.v.requeue)
		if err != nil { // no declaration stores arguments that it cannot read
			return old
		}
		if q.current.CompareAndSwap(old, &r) {
			q.v.expiries.noteRules(&r)
			return &r
		}
	}
}

// topicChanged replaces the rules of a queue that is in use on this node, and wakes its dispatcher.
func (v *View) topicChanged(t *topic.Topic) {
	v.mu.Lock()
	q := v.queues[t.ID]
	v.mu.Unlock()
	if q != nil {
		q.latestRules()
		q.nudge()
		q.wakeStreamers()
	}
}

func (q *Queue) wakeStreamers() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for st := range q.streamers {
		st.wake()
	}
}

// latest returns the topic as the log has it now, or t if it was deleted.
func (v *View) latest(t *topic.Topic) *topic.Topic {
	if now, err := v.topics.Current(t); err == nil {
		return now
	}
	return t
}
