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
var delayName = regexp.MustCompile(`(?i:delay|retry|retries)|(^|[^aA])(?i:wait)`)

// failureName matches what users call a queue for dead letters.
var failureName = regexp.MustCompile(`(?i)(^|[^a-z])(dead|dl[qx]|errors?|fail(ed|ures?)|expired|poison|parking|morgue)([^a-z]|$)|(?i:deadletter)|[a-z](?-i:DL[QX]|Dl[qx])`)

// lettersOnlyName matches names that cannot mean a kind of job, as "failed-payments" can.
var lettersOnlyName = regexp.MustCompile(`(?i)dlq|dead.?letter`)

// hasHadWorkers reports whether a queue has ever had a consumer, or a client has settled its
// messages on this node. That client may be an operator who removes a job, so it does not count in
// a queue that is named like a delay queue.
func (d *deadLetters) hasHadWorkers(t *topic.Topic) bool {
	n := t.Counts()
	return d.v.hasHadConsumer(t) || t.MovedTo != "" || n[topic.Acknowledged]+n[topic.GotNoAck] > 0 && !delayName.MatchString(t.Name)
}

// isGivenUp reports whether a client must have put a job of a delay queue into a queue for dead
// letters, as a worker does after its last try. Some applications deliver their delayed jobs to a
// queue of such a name, so the delay queue must have no way there.
func (d *deadLetters) isGivenUp(origin, in *topic.Topic) bool {
	if !lettersOnlyName.MatchString(in.Name) || !origin.IsQueue() {
		return false
	}
	r, err := rulesOf(origin, d.v.requeue)
	switch {
	case err != nil || r.letters.exchange == nil || string(r.letters.routingKey) == in.Name:
		return false
	case len(r.letters.exchange) == 0:
		return r.letters.routingKey != nil
	}
	return !d.v.router.IsBound(in)
}

// IsDelayQueue reports whether a queue's messages wait for their TTL, and not for a consumer.
func (v *View) IsDelayQueue(t *topic.Topic) bool {
	if !t.IsQueue() || !hasRules(t) || v.letters.hasHadWorkers(t) {
		return false
	}
	r, err := rulesOf(t, v.requeue)
	return err == nil && r.letters.exchange != nil && (r.ttl != never || delayName.MatchString(t.Name))
}

// HasOnlyWaited reports whether a dead letter in a queue may be a job that is still to be done: it
// is on its way to another try, or its last death was the end of a delay. Failures get dropped, so
// an expiry counts as one only on evidence: the origin has had a consumer, or the message lies in a
// queue that is named for failures and that nobody works on.
func (v *View) HasOnlyWaited(in *topic.Topic, death *message.DeathSummary) bool {
	if death == nil || in.Undelivered {
		return false
	}
	isForFailures, isNamedDelay := failureName.MatchString(in.Name), delayName.MatchString(death.Queue)
	if death.Queue == in.Name || !isForFailures && v.IsDelayQueue(in) {
		return true // it was redriven, or goes round a retry loop
	}
	if death.Reason != message.Expired.String() {
		return false
	}
	// A delay queue with x-expires is soon deleted. An operator may have drained one with a consumer.
	origin, err := v.topics.Find(in.Namespace, death.Queue)
	if err == nil && (v.hasHadConsumer(origin) || origin.MovedTo != "") {
		return isNamedDelay && !isForFailures
	}
	if !isForFailures || isNamedDelay && (err != nil || !v.letters.isGivenUp(origin, in)) {
		return true
	}
	if countsPolls(in) || v.hasPolledKey(in.ID) || v.letters.hasHadWorkers(in) || v.IsDelayQueue(in) {
		return true
	}
	isRead, err := v.hasReaders(in)
	return isRead || err != nil
}

// DropFailed is DropLetters, but spares the messages of HasOnlyWaited, unless the caller names
// their origin or position.
func (q *Queue) DropFailed(ctx context.Context, which Letters) (int64, error) {
	if which.Origin != "" || which.At != nil || q.t.Undelivered {
		return q.DropLetters(ctx, which)
	}
	var converter message.Converter
	var judged message.DeathSummary // most letters have the origin and the reason of the one before
	var waited bool
	hasFailed := func(it *item) bool {
		var letter message.Delivered
		if converter.ToAMQP(it.rec, it.ts, message.Origin{}, &letter) != nil {
			return false
		}
		death, isLetter := message.LastDeath(&letter)
		if !isLetter || !death.Matches("", which.Reason) {
			return false
		}
		if death.Queue != judged.Queue || death.Reason != judged.Reason {
			judged, waited = death, q.v.HasOnlyWaited(q.Topic(), &death)
		}
		return !waited
	}
	done, err := redrive{Letters: which, drops: true, chosen: hasFailed, why: topic.EndRemoved, how: topic.Dropped}.run(ctx, q, "drop")
	return done.Moved, err
}
