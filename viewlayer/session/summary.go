package session

import (
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

// summary lists the stems of all MQTT topics in a full block, as sorted hashes: for "a/b/c" those
// of "a", "a/b" and "a/b/c". A device that returns has usually missed little of a busy shard. With
// summaries the first device reads the backlog, and the others read only the blocks that concern
// them.
type summary []uint32

// stemLevels bounds the levels of a stem, and so the size of a summary.
const stemLevels = 8

// appendStems appends the hashes of a name's stems, the longest one last.
func appendStems(hashes []uint32, name []byte) []uint32 {
	for i, levels := 0, 0; i <= len(name) && levels < stemLevels; i++ {
		if i == len(name) || name[i] == '/' {
			hashes = append(hashes, uint32(xxhash.Sum64(name[:i])))
			levels++
		}
	}
	return hashes
}

func (s summary) has(stem uint32) bool {
	_, found := slices.BinarySearch(s, stem)
	return found
}

// stemsIn returns the stems of the session's filters for a topic of the log, or nil if a filter
// begins with a wildcard. The caller holds s.mu.
func (s *Session) stemsIn(topic string) (stems []uint32) {
	rs, err := s.v.rules() // s.rules may be older than the records
	anyFilter := err != nil || topic == message.BridgeTopic || rs.names(topic)
	for _, sub := range s.subscriptions {
		switch {
		case sub.share != "":
		case sub.home == anyHome:
			return nil
		case sub.home == topic || anyFilter:
			all := appendStems(nil, []byte(sub.stem()))
			stems = append(stems, all[len(all)-1])
		}
	}
	return stems
}

// skip returns the first offset, from the given one on, of a block that may have one of the stems
// or is not full before end.
func (f *feed) skip(stems []uint32, from, end int64) (int64, error) {
	first, _, err := f.v.store.Bounds(f.shard)
	if err != nil || from < first {
		return from, err
	}
	for ; blockEnd(from) <= end; from = blockEnd(from) {
		s, err := f.summaryAt(from)
		if err != nil || slices.ContainsFunc(stems, s.has) {
			return from, err
		}
	}
	return from, nil
}

func (f *feed) summaryAt(offset int64) (summary, error) {
	always := func(summary) bool { return true }
	return f.v.summaries.get(location{f.shard, offset}, always, func() (s summary, _ int, _ error) {
		end := blockEnd(offset)
		for from := end - blockRecords; from < end; {
			p, err := f.v.pageAt(f.source, from)
			if err != nil {
				return nil, 0, err
			}
			for i := range p.entries {
				s = appendStems(s, p.entries[i].Topic)
			}
			from = p.next
		}
		slices.Sort(s)
		s = slices.Clone(slices.Compact(s))
		return s, 4 * len(s), nil
	})
}
