package queue

import (
	"time"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// rules is a queue's effective configuration, built from its arguments, policies and topic
// settings. It is immutable, and replaced when the topic changes. An operation that needs
// consistent rules must load them only once.
type rules struct {
	topic *topic.Topic // the version that the rules were read from

	placement   Placement
	timeout     time.Duration // consumer timeout; 0: none
	limit       int64         // delivery limit; negative: none
	counted     bool          // deliveries carry the failure count
	ttl         int64         // message TTL in ms, or never
	earlierTTLs ttlSteps      // TTLs of messages that arrived before a policy change
	expires     time.Duration // how long the queue may be unused; 0: forever
	dedupWindow int64         // ms for which an id is remembered; 0: no deduplication
	stream      bool          // consuming removes no messages; see stream.go
	deadLetters deadLettering
	length      lengthLimit

	hasDefaultLimit bool // no argument or policy has chosen the delivery limit

	priorityMax  uint8 // of a classic queue; 0: it has no priorities
	singleActive bool  // one consumer at a time is served
	retry        retryRules
}

// retains reports whether settling a message leaves its record in the log.
func (r *rules) retains() bool { return r.topic.AckPolicy != topic.Delete }

// rules returns the cached rules, which may briefly lag behind the log.
func (q *Queue) rules() *rules { return q.current.Load() }

// latestRules refreshes the cached rules from the log, and returns them. It costs one lookup of a
// key if the topic has not changed. A deleted queue keeps its last rules.
func (q *Queue) latestRules() *rules {
	for {
		old := q.rules()
		t, err := q.v.current(old.topic)
		if err != nil || t == old.topic {
			return old
		}
		r, err := rulesOf(t, q.v.requeue)
		if err != nil { // unreachable: stored arguments were validated
			return old
		}
		if q.current.CompareAndSwap(old, &r) {
			q.v.expiries.noteRules(&r)
			if r.timeout != old.timeout {
				q.v.sweeps.lastAll.Store(0)
			}
			return &r
		}
	}
}

// topicChanged replaces the rules of a queue that is in use on this node, and wakes its dispatcher.
func (v *View) topicChanged(t *topic.Topic) {
	generations{v}.dismissEarlier(t)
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

// latest returns the current version of t, or t itself if it was deleted.
func (v *View) latest(t *topic.Topic) *topic.Topic {
	if now, err := v.topics.Current(t); err == nil {
		return now
	}
	return t
}
