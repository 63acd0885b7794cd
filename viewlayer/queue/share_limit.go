package queue

import (
	"fmt"
	"math"
	"sync"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// When a poison record crashes a worker, all of the worker's records are redelivered. To keep the
// good ones from reaching the delivery limit too, responses get smaller as records near the limit.
// A record's last delivery is sent alone.

// isOverShareLimit reports whether a message of a share was delivered as often as its group allows.
func (h *Holder) isOverShareLimit(q *Queue, acquired uint32) bool {
	return isShare(q.t) && int64(acquired) >= h.share.Load().deliveryLimit.Load()
}

// reportDropped reports an incident if a share group drops records at its delivery limit.
func (q *Queue) reportDropped(n int64) {
	source, group := parseShareKey(q.t.Owner)
	if t, err := q.v.topics.FindID(source); err == nil {
		q.v.topics.NoteIncident(topic.IncidentShareGaveUp, t.Namespace, t.Name, n, func() string { return fmt.Sprintf("%.128q", group) })
	}
}

// responseMax returns the maximum number of records in a response that contains d, given the number
// offered. Once d has used half of its allowed deliveries, the maximum halves with each delivery.
func (f *shareFetch) responseMax(d *Delivery, offered int) int {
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

// admit returns the prefix of ds that fits the response, and the response's new record limit.
func (f *shareFetch) admit(ds []Delivery) (admitted []Delivery, most int) {
	most = f.most
	for i := range ds {
		with := min(most, f.responseMax(&ds[i], len(ds)))
		if f.count+i >= with {
			return ds[:i], most
		}
		most = with
	}
	return ds, most
}

// groupLocks counts the locks that each group has in each partition at this node. Members fetch
// from a partition's leader, so the count is complete, except just after the leader has changed.
type groupLocks struct {
	mu sync.Mutex // acquired after ShareSession.mu
	in map[groupPartition]lockCount
}

type groupPartition struct {
	group string
	sharePartition
}

type lockCount struct {
	n      int
	wanted bool // a take is waiting for locks to be released
}

// lockCapacity returns how many further records of a partition the session's group may lock.
func (s *ShareSession) lockCapacity(p sharePartition, most int) int {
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

// countLocks adjusts the group's lock count by added, and wakes the fetches that wait for free
// locks. The caller holds mu.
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
