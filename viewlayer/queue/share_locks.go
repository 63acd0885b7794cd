package queue

import (
	"cmp"
	"slices"
)

// lock is a member's time-limited hold on a message, which is requeued when the lock expires.
type lock struct {
	Lease
	offset int64
	until  int64 // Unix ms
}

// locks are a session's locks in one partition, by ascending offset.
type locks []lock

func (l lock) compareTo(offset int64) int { return cmp.Compare(l.offset, offset) }

// with adds locks for deliveries, whose offsets ascend. A message that the session gets again,
// because its claim was revoked, keeps only its new lock.
func (ls locks) with(ds []Delivery, until int64) locks {
	ascends := len(ls) == 0 || ls[len(ls)-1].offset < ds[0].Offset
	if !ascends {
		ls = slices.DeleteFunc(ls, func(l lock) bool {
			_, again := slices.BinarySearchFunc(ds, l.offset, func(d Delivery, offset int64) int { return cmp.Compare(d.Offset, offset) })
			return again
		})
	}
	ls = slices.Grow(ls, len(ds))
	for i := range ds {
		ls = append(ls, lock{ds[i].Lease, ds[i].Offset, until})
	}
	if !ascends {
		slices.SortFunc(ls, func(a, b lock) int { return a.compareTo(b.offset) })
	}
	return ls
}

// between returns the locks for the offsets in [first, last], stopping at the first unlocked
// offset.
func (ls locks) between(first, last int64) locks {
	from, _ := slices.BinarySearchFunc(ls, first, lock.compareTo)
	to := from
	for to < len(ls) && ls[to].offset <= last && ls[to].offset-first == int64(to-from) {
		to++
	}
	return ls[from:to]
}
