package queue

import (
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// A take turns to another partition when an urgent message arrives, or when a share consumer wants
// only that partition. The messages that were read ahead are then set aside until their partition's
// next turn, so that they are read only once. The taking lock guards all of this.

// asideMax bounds the partitions whose messages a queue keeps aside.
const asideMax = 4

// setAside is the read-ahead of a partition that is not being taken from.
type setAside struct {
	reader       partition.Reader // has the memory of the records
	ahead, space []item
	part         int
	from         int64 // no message lies between this offset and ahead
}

// putAside empties taker.ahead, and keeps its messages for takeUp.
func (q *Queue) putAside() {
	t := &q.taker
	if len(t.ahead) == 0 {
		return
	}
	if len(t.aside) == asideMax {
		t.aside = slices.Delete(t.aside, 0, 1)
	}
	memory := t.reader.Memory
	t.reader.Memory = nil // the reservation goes back to a pool
	p := &q.parts[t.part]
	t.aside = append(t.aside, setAside{t.reader, t.ahead, t.space, t.part, max(p.from, p.cursor.at)})
	t.reader, t.ahead, t.space = partition.Reader{Memory: memory}, nil, nil
	t.lastPiece = 0 // the next partition may be left as soon, so its pieces begin small
}

// takeUp moves the messages that were set aside for a partition to taker.ahead, which is empty. It
// reports false if there are none, or if they no longer are the partition's next messages.
func (q *Queue) takeUp(part int) bool {
	p, t := &q.parts[part], &q.taker
	i := slices.IndexFunc(t.aside, func(a setAside) bool { return a.part == part })
	if i < 0 {
		return false
	}
	a := t.aside[i]
	t.aside = slices.Delete(t.aside, i, i+1)
	for len(a.ahead) > 0 && a.ahead[0].offset < p.from { // other nodes have taken these
		a.ahead = a.ahead[1:]
	}
	if len(a.ahead) == 0 || p.from < a.from { // a move sets the cursor back
		return false
	}
	live, err := q.v.store.LiveBetween(p.shard, a.ahead[0].offset, a.ahead[len(a.ahead)-1].offset+1)
	if err != nil || live < int64(len(a.ahead)) {
		return false
	}
	a.reader.Memory = t.reader.Memory
	t.reader, t.ahead, t.space, t.part = a.reader, a.ahead, a.space, part
	return true
}
