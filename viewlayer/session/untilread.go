package session

import (
	"maps"
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A topic with the ack policy until-read keeps a record until every session has saved a cursor
// beyond it. A cursor also passes records that match no filter, which causes no save by itself. So
// a topic is marked when a cursor in it begins or moves, and the periodic work checks marked
// topics.

// idleSavesMax bounds the sessions that are saved each second only because their cursors have
// moved. Without a limit, every device that shares a topic would be saved for each message.
const idleSavesMax = 256

// untilReadTopics holds the topics whose records wait for their readers. Its lock is last in the
// lock order.
type untilReadTopics struct {
	mu        sync.Mutex
	all       map[topic.ID]struct{}
	marked    map[topic.ID]struct{} // the topics in which a cursor may be ahead of its saved position
	allMarked bool
}

func (u *untilReadTopics) init() {
	u.all, u.marked = map[topic.ID]struct{}{}, map[topic.ID]struct{}{}
}

// note records the ack policy of a topic that is new or has changed.
func (u *untilReadTopics) note(t *topic.Topic) {
	if t.AckPolicy != topic.UntilRead {
		u.forget(t.ID)
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.all[t.ID], u.marked[t.ID] = struct{}{}, struct{}{}
}

func (u *untilReadTopics) forget(id topic.ID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.all, id)
	delete(u.marked, id)
}

// mark does nothing for a topic with another ack policy.
func (u *untilReadTopics) mark(id topic.ID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if _, ok := u.all[id]; ok {
		u.marked[id] = struct{}{}
	}
}

func (u *untilReadTopics) markAll() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.allMarked = true
}

func (u *untilReadTopics) takeMarked() []topic.ID {
	u.mu.Lock()
	defer u.mu.Unlock()
	ids := u.marked
	if u.allMarked {
		ids = u.all
	}
	u.marked, u.allMarked = map[topic.ID]struct{}{}, false
	return slices.Collect(maps.Keys(ids))
}

// saveReadPositions schedules a save for the sessions whose saved cursors keep an until-read
// topic's records from being deleted.
func (v *View) saveReadPositions() {
	capacity := idleSavesMax
	for _, id := range v.untilRead.takeMarked() {
		t, err := v.topics.FindID(id)
		if errtype.Is[*topic.UnknownIDError](err) {
			v.untilRead.forget(id)
			continue
		}
		if err != nil || v.noteHoldingReaders(t, &capacity) {
			v.untilRead.mark(id) // keep it marked until a round finds every cursor saved
		}
	}
}

// noteHoldingReaders schedules a save for at most room sessions whose saved cursors hold back a
// topic's deletion. It reports whether the topic has any such session.
func (v *View) noteHoldingReaders(t *topic.Topic, capacity *int) (found bool) {
	v.eachReader(t.Namespace, t.Name, func(s *Session) {
		if found && *capacity == 0 || !slices.ContainsFunc(t.Shards, s.holdsBack) {
			return
		}
		found, s.reportsProgress = true, true
		if !s.changed && *capacity > 0 {
			*capacity--
			s.noteChange()
		}
	})
	return found
}

// holdsBack reports whether the session has read beyond its saved cursor. The caller holds s.mu.
func (s *Session) holdsBack(sh logstore.Shard) bool {
	f := s.v.feeds.find(sh)
	if f == nil {
		return false
	}
	c := s.cursorIn(f)
	return c != nil && c.position() > c.saved
}
