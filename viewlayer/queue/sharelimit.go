package queue

import "math"

// A record that makes its worker fail brings back all records that the worker held with it. So that
// these are not given up too, an answer has fewer records as their deliveries near the limit, and a
// last delivery comes alone.

// isOverShareLimit reports whether a message of a share was delivered as often as its group allows.
func (h *Holder) isOverShareLimit(q *Queue, acquired uint32) bool {
	return isShare(q.t) && int64(acquired) >= h.share.Load().deliveryLimit.Load()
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
