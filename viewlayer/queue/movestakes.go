package queue

import (
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// errPending means that a move has to wait for a transaction that has offsets of the group. Its
// commit would change the group's position after the cut.
var errPending = errors.New("an open Kafka transaction has offsets of the group")

// pendingGroups is the part of Groups that knows of offsets in open transactions.
type pendingGroups interface {
	HasPending(group string, t *topic.Topic) bool
}

// hasPending is asked after the group was found without members, and before its offsets are read.
func (v *View) hasPending(group string, t *topic.Topic) bool {
	groups, ok := v.groups.(pendingGroups)
	return ok && groups.HasPending(group, t)
}

// pendingWarning is what a dry run says in place of errPending.
func pendingWarning() string { return errPending.Error() + "; the move would wait for its end" }

func (q *Queue) pendingTimeoutError(m Move) error {
	return q.refuseMove(fmt.Sprintf("stays where it is, because after %v %v; let its producer end it, or wait for its transaction.timeout.ms", m.Timeout, errPending))
}

// stakesOfReturn says which of the waiting messages the queue's own rules remove once it is back
// from its group.
func (q *Queue) stakesOfReturn(t *topic.Topic, parts []MovedPartition) (warnings []string) {
	r, err := rulesOf(t.Unmoved(), q.v.requeue)
	if err != nil {
		return nil // every use of the queue reports the error
	}
	fate := "are dropped"
	if r.letters.exchange != nil {
		fate = "become dead letters"
	}
	most := noLimit
	if r.length.overflow() == topic.DropHead {
		most = r.length.most
	}
	waiting, expired, err := q.inspectBacklog(t, &r, parts, most.bytes)
	if err != nil { // a damaged record must not block the way back
		warnings = append(warnings, fmt.Sprintf("the waiting messages could not be checked against the queue's TTL and limit: %v", err))
	}
	if waiting.messages > most.messages {
		warnings = append(warnings, fmt.Sprintf("the queue's max-length is %d, so after the move back the oldest %d of its %d messages %s",
			most.messages, waiting.messages-most.messages, waiting.messages, fate))
	}
	if waiting.bytes > most.bytes {
		warnings = append(warnings, fmt.Sprintf("more than the queue's max-length-bytes of %d wait, so after the move back the oldest messages %s", most.bytes, fate))
	}
	if expired {
		warnings = append(warnings, "the oldest messages are past their TTL, so after the move back they "+fate)
	}
	return warnings
}

// inspectBacklog returns the length of what waits, and whether the head of a partition has expired.
// It stops adding bytes once they exceed a limit.
func (q *Queue) inspectBacklog(t *topic.Topic, r *rules, parts []MovedPartition, bytesMax int64) (waiting length, expired bool, err error) {
	f, now := q.v.finders.Get().(*finder), q.v.now().UnixMilli()
	defer q.v.recycle(f)
	for _, p := range parts {
		waiting.messages += p.Waiting
	}
	for i, p := range parts {
		isHead := true
		for it, err := range f.between(q.v.store, t.Shards[i], p.Offset, maxOffset) {
			if err != nil {
				return waiting, expired, err
			}
			expired = expired || isHead && now >= r.deadline(i, it)
			isHead = false
			if waiting.bytes += lengthOf(it).bytes; bytesMax == never || waiting.bytes > bytesMax {
				break
			}
		}
	}
	return waiting, expired, nil
}
