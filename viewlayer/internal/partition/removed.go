package partition

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
)

// A missing offset may have been a message or an aborted record. All counts of missed messages use
// this file, so that none mistakes an abort for a loss.

// Removed counts the deleted messages at from <= offset < to. A deleted partition has none.
func Removed(s *logstore.Store, sh logstore.Shard, from, to int64) int64 {
	if n := holes(s, sh, from, to); n > 0 {
		return max(n-AbortedHoles(s, sh, from, to), 0)
	}
	return 0
}

// FollowsRemoved reports whether a deleted message is right before an offset, or anywhere before it
// if the offset has the partition's oldest message. Transaction markers outlive their messages.
func FollowsRemoved(s *logstore.Store, sh logstore.Shard, offset int64) bool {
	if Removed(s, sh, max(offset-1, 0), offset) > 0 {
		return true
	}
	first, _, err := Bounds(s, sh)
	if err == nil {
		first, err = SkipHidden(s, sh, first)
	}
	older, _ := s.LiveBetween(sh, min(first, offset), offset) // a deleted partition has no removed messages
	return err == nil && older == 0 && Removed(s, sh, 0, offset) > 0
}

// Messages counts the messages that are or were at from <= offset < to. It may read, as Count does.
func Messages(s *logstore.Store, sh logstore.Shard, from, to int64) int64 {
	if from >= to {
		return 0
	}
	n := to - from - AbortedHoles(s, sh, from, to)
	if HasMarkers(s, sh) {
		live, _ := s.LiveBetween(sh, from, to) // Count fails too
		if messages, err := Count(s, sh, from, to); err == nil {
			n -= max(live-messages, 0)
		}
	}
	return max(n, 0)
}

// AbortedHoles counts the offsets at from <= offset < to that have no record and lie within an
// aborted transaction. The log cannot distinguish them from the removed messages that other
// producers wrote during that transaction, so those count too. So do the gaps of restores.
func AbortedHoles(s *logstore.Store, sh logstore.Shard, from, to int64) (n int64) {
	// An abort deletes its records while it is still open, so check the open transactions first.
	ranges := append(Gaps(s, sh), logstore.Range{From: Held(s, sh), To: math.MaxInt64})
	prefix := keyOf(abortedPrefix, sh)
	for key, value, _ := s.Seek(prefix); strings.HasPrefix(key, prefix); {
		numbers := []byte(key[len(prefix):])
		producer, r := numberAt(numbers, 0), logstore.Range{From: numberAt(value, 0), To: numberAt(numbers, 1)}
		switch { // the ranges of one producer ascend
		case r.To <= from:
			key = keyOf(abortedPrefix, sh, producer, from) + "\x00"
		case r.From >= to:
			key = keyOf(abortedPrefix, sh, producer, math.MaxInt64) + "\x00"
		default:
			ranges, key = append(ranges, r), key+"\x00"
		}
		key, value, _ = s.Seek(key)
	}
	slices.SortFunc(ranges, func(a, b logstore.Range) int { return cmp.Compare(a.From, b.From) })
	for _, r := range ranges {
		n += holes(s, sh, max(r.From, from), min(r.To, to))
		from = max(from, r.To)
	}
	return n
}

func holes(s *logstore.Store, sh logstore.Shard, from, to int64) int64 {
	if from >= to {
		return 0
	}
	live, err := s.LiveBetween(sh, from, to)
	if err != nil {
		return 0
	}
	return to - from - live
}
