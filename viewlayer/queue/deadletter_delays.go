package queue

import (
	"context"
	"regexp"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Celery, Laravel, Symfony and many applications delay a job by letting it expire in a queue that
// nobody consumes, whose dead letters go to the work queue. Such a job has an x-death, and has not
// failed. No argument marks a delay queue, so this file judges by how the two queues are used.

// delayName matches what frameworks and their users call such queues.
var delayName = regexp.MustCompile(`(?i:delay|retry)|(^|[^aA])(?i:wait)`)

// hasHadWorkers reports whether a queue has ever had a consumer, or a client has settled its
// messages on this node. An operator who gets messages and requeues them is no worker. The key of a
// polled queue does not count, or one job that an operator removes would end a delay queue.
func (v *View) hasHadWorkers(t *topic.Topic) bool {
	n := t.Counts()
	return v.hasHadConsumer(t) || t.MovedTo != "" || n[topic.Acknowledged]+n[topic.GotNoAck] > 0
}

// IsDelayQueue reports whether a queue's messages wait for their TTL, and not for a consumer.
func (v *View) IsDelayQueue(t *topic.Topic) bool {
	if !t.IsQueue() || !hasRules(t) || v.hasHadWorkers(t) {
		return false
	}
	r, err := rulesOf(t, v.requeue)
	return err == nil && r.letters.exchange != nil && (r.ttl != never || delayName.MatchString(t.Name))
}

// HasOnlyWaited reports whether the last death of a message in a queue was the end of a delay. A
// message that has expired because its workers never started has failed. It lies in a queue
// without workers, which tells it from a delayed job.
func (v *View) HasOnlyWaited(in *topic.Topic, death *message.DeathSummary) bool {
	if death == nil || in.Undelivered || death.Reason != message.Expired.String() {
		return false
	}
	// A delay queue with x-expires is soon deleted.
	if origin, err := v.topics.Find(in.Namespace, death.Queue); err == nil && v.hasHadWorkers(origin) {
		return false
	}
	return countsPolls(in) || v.hasPolledKey(in.ID) || v.hasHadWorkers(in) || delayName.MatchString(death.Queue) || v.IsDelayQueue(in)
}

// DropFailed is DropLetters, but spares the messages that have only passed a delay queue, unless
// the caller names their origin or position.
func (q *Queue) DropFailed(ctx context.Context, which Letters) (int64, error) {
	if which.Origin != "" || which.At != nil || q.t.Undelivered {
		return q.DropLetters(ctx, which)
	}
	var converter message.Converter
	hasFailed := func(it *item) bool {
		var letter message.Delivered
		if converter.ToAMQP(it.rec, it.ts, message.Origin{}, &letter) != nil {
			return false
		}
		death, isLetter := message.LastDeath(&letter)
		return isLetter && death.Matches("", which.Reason) && !q.v.HasOnlyWaited(q.Topic(), &death)
	}
	done, err := redrive{Letters: which, drops: true, chosen: hasFailed, why: topic.EndRemoved, how: topic.Dropped}.run(ctx, q, "drop")
	return done.Moved, err
}
