package queue

import (
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// A take switches to another partition when a higher-priority message arrives, or when a share
// consumer wants only that partition. The messages that were read ahead are then set aside until
// their partition's next turn, so that they are read only once. The taking lock guards all of this.

const savedReadAheadMax = 4

// savedReadAhead is the read-ahead of a partition that is not being taken from.
type savedReadAhead struct {
	reader       partition.Reader // owns the records' memory
	ahead, space []item
	part         int
	from         int64 // no message lies between this offset and ahead
}

// saveReadAhead empties taker.ahead, and keeps its messages for restoreReadAhead.
func (q *Queue) saveReadAhead() {
	t := &q.taker
	if len(t.ahead) == 0 {
		return
	}
	if len(t.aside) == savedReadAheadMax {
		t.aside = slices.Delete(t.aside, 0, 1)
	}
	memory := t.reader.Memory
	t.reader.Memory = nil // the reservation goes back to a pool
	p := &q.parts[t.part]
	t.aside = append(t.aside, savedReadAhead{t.reader, t.ahead, t.space, t.part, max(p.from, p.cursor.at)})
	t.reader, t.ahead, t.space = partition.Reader{Memory: memory}, nil, nil
	t.lastPiece = 0 // start with small reads, in case of another switch soon
}

// restoreReadAhead moves the messages that were set aside for a partition to taker.ahead, which is
// empty. It reports false if there are none, or if they no longer are the partition's next
// messages.
func (q *Queue) restoreReadAhead(part int) bool {
	p, t := &q.parts[part], &q.taker
	i := slices.IndexFunc(t.aside, func(a savedReadAhead) bool { return a.part == part })
	if i < 0 {
		return false
	}
	a := t.aside[i]
	t.aside = slices.Delete(t.aside, i, i+1)
	for len(a.ahead) > 0 && a.ahead[0].offset < p.from { // other nodes have taken these
		a.ahead = a.ahead[1:]
	}
	if len(a.ahead) == 0 || p.from < a.from { // a move has rewound the cursor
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
