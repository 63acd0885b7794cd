package session

import (
	"bytes"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// summary describes the MQTT topics of a full block as sorted hashes. For "a/b/c" it has the hashes
// of the prefixes "a", "a/b" and "a/b/c", of "b" as a second level, and of "c" as a third level. A
// returning device has usually missed little of a busy shard. With summaries, the first device
// reads the backlog, and the others read only the blocks that may match.
type summary []uint32

// hashes are the hashes that a summary must contain if a filter matches a topic in its block.
type hashes []uint32

// summaryLevels bounds the levels that are hashed, and so the size of a summary.
const summaryLevels = 8

func stemHash(stem []byte) uint32 { return uint32(xxhash.Sum64(stem)) }

func levelHash(index int, level []byte) uint32 { return stemHash(level) + uint32(index) }

// appendHashes appends the hashes of a topic, or of the parts of a pattern that have no wildcard.
func appendHashes(all []uint32, name []byte) []uint32 {
	index, end, wild := 0, -1, false
	for level := range bytes.SplitSeq(name, []byte("/")) {
		end += 1 + len(level)
		switch {
		case index == summaryLevels:
			return all
		case isWildcard(string(level)):
			wild = true
		case wild || index == 0:
			all = append(all, levelHash(index, level))
		default:
			all = append(all, levelHash(index, level), stemHash(name[:end]))
		}
		index++
	}
	return all
}

func (s summary) hasAll(needed hashes) bool {
	for _, h := range slices.Backward(needed) { // the last levels are the rarest
		if _, found := slices.BinarySearch(s, h); !found {
			return false
		}
	}
	return true
}

// patternsIn returns the patterns of the session's filters that may match records of a topic of the
// log. The caller holds s.mu.
func (s *Session) patternsIn(topic string) (patterns []string) {
	rs, err := s.v.rules() // s.rules may be older than the records
	anyFilter := err != nil || message.HoldsAnyLevel(topic) || rs.names(topic)
	for _, sub := range s.subscriptions {
		if sub.share == "" && (sub.home == topic || sub.home == anyHome || anyFilter) {
			patterns = append(patterns, sub.pattern)
		}
	}
	return patterns
}

// skip returns the first offset, from the given one on, at which a pattern may match. It uses the
// index of offline sessions and the summaries of the full blocks before end.
func (f *feed) skip(patterns []string, from, end int64) (int64, error) {
	first, _, err := f.v.store.Bounds(f.shard)
	if err != nil || from < first {
		return from, err
	}
	next := f.v.indexes.nextMatches(f.shard, patterns, logstore.Range{From: from, To: end})
	from, end = next.From, next.To
	var needs []hashes
	for _, pattern := range patterns {
		if needs = append(needs, appendHashes(nil, []byte(pattern))); len(needs[len(needs)-1]) == 0 {
			return from, nil // the pattern has only wildcards
		}
	}
	for blockEnd(from) <= end {
		s, err := f.summaryAt(from)
		if isDamage(err) || errtype.Is[*logstore.BucketError](err) {
			return from, nil // the records before the failing one can still be read
		} else if err != nil || slices.ContainsFunc(needs, s.hasAll) {
			return from, err
		}
		from = blockEnd(from)
		if len(s) == 0 {
			from = min(f.skipGap(from), end)
		}
	}
	return from, nil
}

// skipGap returns the end of the deleted offsets from the start of a block on, if they fill the
// block. Otherwise it returns from.
func (f *feed) skipGap(from int64) int64 {
	if live, _ := f.v.store.LiveBetween(f.shard, from, blockEnd(from)); live > 0 {
		return from
	}
	p, err := f.v.pageAt(f.source, from)
	if err != nil || p.trimmed || len(p.entries) > 0 {
		return from // the caller reads the block next, and handles the error
	}
	return p.next
}

// unfinished is the summary of a block's records up to the first remote one. The next attempt
// continues there, because the download cache may be too small for a whole block.
type unfinished struct {
	summary summary
	next    int64
}

func (f *feed) summaryAt(offset int64) (summary, error) {
	at, end := location{f.shard, offset}, blockEnd(offset)
	return f.v.summaries.get(at, func(summary) bool { return true }, func() (summary, int, error) {
		begun, _ := f.v.unfinished.find(at, func(unfinished) bool { return true })
		s, start := slices.Clone(begun.summary), max(begun.next, end-blockRecords)
		for from := start; from < end; {
			p, err := f.v.pageAt(f.source, from)
			if partition.IsRemote(err) && from > start {
				s = s.sorted()
				f.v.unfinished.add(at, unfinished{s, from}, 4*len(s))
			}
			if err != nil {
				return nil, 0, err
			}
			for i := range p.entries {
				s = appendHashes(s, p.entries[i].Topic)
			}
			from = p.next
		}
		s = s.sorted()
		return s, 4 * len(s), nil
	})
}

func (s summary) sorted() summary {
	slices.Sort(s)
	return slices.Clone(slices.Compact(s))
}
