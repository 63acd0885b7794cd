package stream

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sort"
	"strconv"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// Start says for each partition where a reader begins.
type Start []position

// position is a start in one partition. The zero value is its first message.
type position struct {
	kind  positionKind
	value int64
}

type positionKind uint8

const (
	atOffset  positionKind = iota
	beforeEnd              // value counts back from the partition's next offset
	atTime                 // value is in Unix milliseconds
)

// StartAt returns the start at one offset for each partition.
func StartAt(offsets []int64) Start {
	start := make(Start, len(offsets))
	for i, offset := range offsets {
		start[i] = position{atOffset, offset}
	}
	return start
}

// ParseStart parses a consumer's x-stream-offset. The default is "next". A table gives positions by
// partition number, and the other partitions begin at their first message.
func ParseStart(v message.Value, partitions int, nowMillis int64) (Start, error) {
	table, ok := v.Table()
	if !ok {
		p, err := parsePosition(v, nowMillis)
		return slices.Repeat(Start{p}, partitions), err
	}
	start := make(Start, partitions)
	for it := table.Fields(); it.Next(); {
		f := it.Field()
		i, err := strconv.Atoi(string(f.Name))
		if err != nil || i < 0 || i >= partitions {
			return nil, fmt.Errorf("there is no partition '%s'; the partitions are 0 to %d", f.Name, partitions-1)
		}
		if start[i], err = parsePosition(f.Value, nowMillis); err != nil {
			return nil, err
		}
	}
	return start, nil
}

func parsePosition(v message.Value, nowMillis int64) (position, error) {
	if offset, ok := v.Int(); ok {
		return position{atOffset, offset}, nil
	}
	if seconds, ok := v.Timestamp(); ok {
		return position{atTime, int64(min(seconds, math.MaxInt64/1000)) * 1000}, nil
	}
	text, _ := v.Text()
	if age, ok := ParseAge(string(text)); ok {
		return position{atTime, nowMillis - age}, nil
	}
	if at, err := time.Parse(time.RFC3339, string(text)); err == nil {
		return position{atTime, at.UnixMilli()}, nil
	}
	switch {
	case string(text) == "first":
		return position{}, nil
	case string(text) == "last":
		return position{beforeEnd, 1}, nil
	case string(text) == "next", v.IsZero(), v.IsVoid():
		return position{beforeEnd, 0}, nil
	}
	return position{}, errors.New("it must be first, last, next, an offset, a timestamp, or an age such as 1h")
}

const dayMillis = 24 * 60 * 60 * 1000

var unitMillis = map[byte]int64{
	'Y': 365 * dayMillis, 'M': 30 * dayMillis, 'D': dayMillis, 'h': 60 * 60 * 1000, 'm': 60 * 1000, 's': 1000,
}

// ParseAge returns the milliseconds of a text such as "7D": a number and one of Y, M, D, h, m, s.
func ParseAge(text string) (ms int64, ok bool) {
	if len(text) == 0 {
		return 0, false
	}
	unit := unitMillis[text[len(text)-1]]
	n, err := strconv.ParseUint(text[:len(text)-1], 10, 63)
	if err != nil || unit == 0 || int64(n) > math.MaxInt64/unit {
		return 0, false
	}
	return int64(n) * unit, true
}

// resolve returns the position's offset, within the bounds of the partition.
func (p position) resolve(ctx context.Context, s *logstore.Store, sh logstore.Shard) (int64, error) {
	first, next, err := partition.Bounds(s, sh)
	switch {
	case err != nil:
		return 0, err
	case p.kind == atOffset:
		return min(max(p.value, first), next), nil
	case p.kind == beforeEnd && p.value > 0 && (partition.HasMarkers(s, sh) || partition.Skipped(s, sh, next-1, next) > 0):
		return lastMessage(s, sh, first, next)
	case p.kind == beforeEnd:
		return max(next-p.value, first), nil
	}
	offset, _, found, err := s.OffsetByTime(ctx, sh, p.value)
	if !found {
		return next, err
	}
	return min(offset, next), err
}

// lastMessage returns the offset of the newest message, which markers, aborted records and a gap
// may follow. It looks near the end first, so that it usually reads little.
func lastMessage(s *logstore.Store, sh logstore.Shard, first, next int64) (_ int64, err error) {
	isReached := func(back int) bool {
		if err != nil || next-int64(back) <= first {
			return true
		}
		var n int64
		n, err = partition.Count(s, sh, next-int64(back), next)
		return n > 0
	}
	far := 1
	for !isReached(far) {
		far *= 2
	}
	near := far/2 + 1
	back := near + sort.Search(far-near, func(i int) bool { return isReached(near + i) })
	return max(next-int64(back), first), err
}
