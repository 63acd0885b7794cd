package queue

import (
	"cmp"
	"slices"
	"time"
)

// The log counts a message's returns, but does not know when they began. So a node follows one
// message of each queue while its own consumers keep returning that message.

const (
	// A message is followed from its loopFollowed-th return on. It is reported when it has been
	// returned loopReturns times, and was followed for loopMillis.
	loopFollowed = 3
	loopReturns  = 10
	loopMillis   = 2 * 60_000
	// A loop has ended after three times its usual pause, and at least loopQuietMillis. Until the node
	// has seen a second return, it knows no usual pause and waits loopSlowMillis.
	loopQuietMillis = 60_000
	loopSlowMillis  = 15 * 60_000
)

// Loop is a message that consumers return again and again.
type Loop struct {
	Namespace, Queue string
	Position         // where the message was stored first
	Returns          uint32
	Lasts            time.Duration // at least
}

// loop is what a node has seen of a Loop. It is immutable.
type loop struct {
	Position
	moves          bool   // each return gives the message a new offset
	returns, noted uint32 // in all, and on this node since first
	first, last    int64  // Unix ms
}

func (l *loop) hasEnded(now int64) bool {
	if l.noted == 1 {
		return now-l.last > loopSlowMillis
	}
	return now-l.last > max(loopQuietMillis, 3*(l.last-l.first)/int64(l.noted-1))
}

// noteReturn is told of a message that is about to be requeued. Another message takes the place of
// the one that is followed only with twice its returns, so that two of them do not take turns.
func (q *Queue) noteReturn(first Position, returns uint32, moves bool) {
	if returns < loopFollowed {
		return
	}
	followed, now := &q.v.states.of(q.Topic()).loop, q.v.now().UnixMilli()
	switch l := followed.Load(); {
	case l == nil || l.hasEnded(now) || l.Position != first && returns/2 >= l.returns:
		followed.Store(&loop{first, moves, returns, 1, now, now})
	case l.Position == first && returns > l.returns:
		followed.Store(&loop{first, moves, returns, l.noted + 1, l.first, now})
	}
}

// Loops returns for each queue at most one message that this node's consumers have been returning
// for minutes. The most often returned comes first.
func (v *View) Loops() (all []Loop) {
	now := v.now().UnixMilli()
	for _, a := range v.states.all() {
		l := a.loop.Load()
		if l == nil || l.returns < loopReturns || l.last-l.first < loopMillis || l.hasEnded(now) {
			continue
		}
		sh, _ := a.t.Latest().Partition(int32(l.Partition))
		if live, err := v.store.LiveBetween(sh, l.Offset, l.Offset+1); err == nil && (live > 0 || l.moves) {
			all = append(all, Loop{a.t.Namespace, a.t.Name, l.Position, l.returns, time.Duration(l.last-l.first) * time.Millisecond})
		}
	}
	slices.SortFunc(all, func(a, b Loop) int { return cmp.Or(cmp.Compare(b.Returns, a.Returns), cmp.Compare(a.Queue, b.Queue)) })
	return all
}
