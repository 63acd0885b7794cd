package queue

import (
	"fmt"
	"math"
	"sync"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A record that makes its worker fail brings back all records that the worker held with it. So that
// these are not given up too, an answer has fewer records as their deliveries near the limit, and a
// last delivery comes alone.

// isOverShareLimit reports whether a message of a share was delivered as often as its group allows.
func (h *Holder) isOverShareLimit(q *Queue, acquired uint32) bool {
	return isShare(q.t) && int64(acquired) >= h.share.Load().deliveryLimit.Load()
}

// noteGivenUp notes the ends of a share's records as an incident, if no member has asked for them.
func (q *Queue) noteGivenUp(why topic.Reason, n int64) {
	if why != topic.EndDeliveryLimit {
		return
	}
	source, group := parseShareKey(q.t.Owner)
	if t, err := q.v.topics.FindID(source); err == nil {
		q.v.topics.NoteIncident(topic.IncidentShareGaveUp, t.Namespace, t.Name, n, func() string { return fmt.Sprintf("%.128q", group) })
	}
}

// answerMax returns how many records an answer may have if d is one of them. d is one of so many
// offered messages. The number halves with each delivery in the second half of those allowed.
func (f *shareFetch) answerMax(d *Delivery, offered int) int {
	if d.Acquired == 0 {
		return math.MaxInt
	}
	used, allowed := int64(d.Acquired), int64(f.DeliveryLimit)
	if !isShare(d.Queue.t) { // a queue delivers once more than its limit, and has none if that is -1
		used, allowed = int64(d.Failed), d.Queue.rules().limit+1
	}
	half := max((allowed+1)/2, 2)
	switch {
	case used == 0 || allowed <= 0:
		return math.MaxInt
	case used+1 >= allowed:
		return 1
	case used >= half:
		return max(offered>>(used-half+1), 1)
	}
	return math.MaxInt
}

// admit returns those of the messages that may join the answer, and the most records that the
// answer may have with them.
func (f *shareFetch) admit(ds []Delivery) (admitted []Delivery, most int) {
	most = f.most
	for i := range ds {
		with := min(most, f.answerMax(&ds[i], len(ds)))
		if f.count+i >= with {
			return ds[:i], most
		}
		most = with
	}
	return ds, most
}

// groupLocks counts the locks that each group has in each partition at this node. Members fetch
// from a partition's leader, so those are all of them, except just after the leader has changed.
type groupLocks struct {
	mu sync.Mutex // after ShareSession.mu
	in map[groupPartition]lockCount
}

type groupPartition struct {
	group string
	sharePartition
}

type lockCount struct {
	n      int
	wanted bool // a take has found no room
}

// lockRoom returns how many further records of a partition the session's group may lock.
func (s *ShareSession) lockRoom(p sharePartition, most int) int {
	if most <= 0 {
		return math.MaxInt
	}
	all, key := &s.v.shares.locks, groupPartition{s.group, p}
	all.mu.Lock()
	defer all.mu.Unlock()
	n := all.in[key].n
	if n >= most {
		all.in[key] = lockCount{n, true}
	}
	return max(most-n, 0)
}

// countLocks notes that the session has more or fewer locks, and wakes the fetches that wait for
// room. The caller holds mu.
func (s *ShareSession) countLocks(p sharePartition, added int) {
	if added == 0 {
		return
	}
	all, key := &s.v.shares.locks, groupPartition{s.group, p}
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.in == nil {
		all.in = map[groupPartition]lockCount{}
	}
	before := all.in[key]
	all.in[key] = (lockCount{n: before.n + added})
	if before.n+added == 0 {
		delete(all.in, key)
	}
	if sink := s.sinks[p.topic]; before.wanted && sink != nil {
		sink.consumer.q.nudge()
	}
}
