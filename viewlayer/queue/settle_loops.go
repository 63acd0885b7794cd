package queue

import (
	"cmp"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// The log counts a message's requeues, but not when they began. To detect redelivery loops, each
// node tracks one message per queue that its consumers keep requeuing.

const (
	// Tracking starts after loopFollowed requeues. A message is reported after loopRequeues requeues,
	// once it has been tracked for loopMillis.
	loopFollowed = 3
	loopRequeues = 10
	loopMillis   = 2 * 60_000
	// A loop ends when there is no requeue for three times its average interval, and at least for
	// loopQuietMillis. Until a second requeue gives an interval, the timeout is loopSlowMillis.
	loopQuietMillis = 60_000
	loopSlowMillis  = 15 * 60_000
)

// Loop describes a message that consumers keep requeuing.
type Loop struct {
	Namespace, Queue string
	Position         // where the message was stored first
	Returns          uint32
	Lasts            time.Duration // a lower bound
}

// loop is a node's tracking state for a Loop. It is immutable.
type loop struct {
	Position
	moves               bool   // each requeue gives the message a new offset
	requeueCount, noted uint32 // total requeues, and those that this node has tracked
	first, last         int64  // Unix ms
}

func (l *loop) hasEnded(now int64) bool {
	if l.noted == 1 {
		return now-l.last > loopSlowMillis
	}
	return now-l.last > max(loopQuietMillis, 3*(l.last-l.first)/int64(l.noted-1))
}

// trackLoop tracks a requeue for loop detection. Another message replaces the tracked one only if
// it has twice as many requeues, so that two looping messages do not keep replacing each other.
func (q *Queue) trackLoop(first Position, requeueCount uint32, moves bool) {
	if requeueCount < loopFollowed {
		return
	}
	followed, now := &q.v.states.of(q.Topic()).loop, q.v.now().UnixMilli()
	switch l := followed.Load(); {
	case l == nil || l.hasEnded(now) || l.Position != first && requeueCount/2 >= l.requeueCount:
		followed.Store(&loop{first, moves, requeueCount, 1, now, now})
	case l.Position == first && requeueCount > l.requeueCount:
		followed.Store(&loop{first, moves, requeueCount, l.noted + 1, l.first, now})
	}
}

// Loops returns for each queue at most one message that this node's consumers have been requeuing
// for minutes. The most often requeued comes first.
func (v *View) Loops() (all []Loop) {
	now := v.now().UnixMilli()
	for _, a := range v.states.all() {
		l := a.loop.Load()
		if l == nil || l.requeueCount < loopRequeues || l.last-l.first < loopMillis || l.hasEnded(now) {
			continue
		}
		sh, _ := a.t.Latest().Partition(int32(l.Partition))
		if live, err := v.store.LiveBetween(sh, l.Offset, l.Offset+1); err == nil && (live > 0 || l.moves) {
			all = append(all, Loop{a.t.Namespace, a.t.Name, l.Position, l.requeueCount, time.Duration(l.last-l.first) * time.Millisecond})
		}
	}
	slices.SortFunc(all, func(a, b Loop) int { return cmp.Or(cmp.Compare(b.Returns, a.Returns), cmp.Compare(a.Queue, b.Queue)) })
	return all
}

// NeedsWatermillProfile reports whether a loop's message comes from Watermill and has a header that
// header.profile=watermill would turn into a string. Watermill requeues such a message forever.
func (v *View) NeedsWatermillProfile(l Loop) bool {
	t, err := v.topics.Find(l.Namespace, l.Queue)
	if err != nil || l.Partition >= len(t.Shards) {
		return false
	}
	reader := partition.Reader{NoWait: true, NoDownload: true}
	if _, err := reader.Load(v.store, t.Shards[l.Partition], l.Offset, 1); err != nil || !reader.NextBatch(true) || !reader.Next() || reader.Offset() != l.Offset {
		return false
	}
	headersWith := func(profile message.Profile) message.Table {
		var m message.Delivered
		var p message.Properties
		if new(message.Converter).ToAMQP(reader.Record(), reader.Timestamp(), message.Origin{Profile: profile}, &m) != nil || p.Parse(m.Properties) != nil {
			return message.Table{}
		}
		return p.Headers
	}
	headers := headersWith(t.HeaderProfile())
	_, isWatermill := headers.Get("_watermill_message_uuid")
	return isWatermill && !headers.Equal(headersWith(message.Profile(slices.Index(message.ProfileNames(), "watermill"))))
}
