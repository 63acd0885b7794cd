package topic

import (
	"encoding/binary"
	"strconv"

	"github.com/polylog-broker/polylog/logstore"
)

const (
	progressPrefix  = "cleanup/"
	progressVersion = 1
)

func progressKey(sh logstore.Shard) string {
	return progressPrefix + strconv.FormatUint(uint64(sh), 10)
}

// progress holds a partition's clocks for retention and compaction. It is stored as a key, so the
// clocks survive a restart and a change of leader. Always purged <= compacted <= active.
//
// The value is the version in one byte, then the fields in their order, numbers as varints.
type progress struct {
	active      int64 // the first offset of the active segment, which compaction skips
	activeSince int64 // Unix milliseconds when a sweep first saw a record there; 0: not yet
	compacted   int64 // below this offset no two records have the same key
	purged      int64 // below this offset there is no tombstone

	retention  timeline // for retention.ms: arrival times, or when a queue's cursor passed
	lag        timeline // arrival times, for min.compaction.lag.ms
	tombstones timeline // times of first compaction, for delete.retention.ms
	arrivals   timeline // for an adoption (arrivals.go); left out if empty, as earlier releases do
}

// TombstonesFrom returns the offset below which compaction has removed a partition's tombstones.
func TombstonesFrom(s *logstore.Store, sh logstore.Shard) int64 {
	stored, _ := s.Get(progressKey(sh))
	return decodeProgress(stored).purged
}

// restartRetention adds the operations that forget when a topic's records were appended. A queue
// that adopts the topic would take those times for the times of their delivery.
func (c *Catalog) restartRetention(ops []logstore.Op, t *Topic) []logstore.Op {
	for _, sh := range t.Shards {
		stored, _ := c.store.Get(progressKey(sh))
		if p := decodeProgress(stored); len(p.retention) > 0 {
			p.retention = nil
			ops = append(ops, p.store(sh))
		}
	}
	return ops
}

func (p *progress) store(sh logstore.Shard) logstore.Op {
	if value := p.encode(); value != nil {
		return logstore.Put(progressKey(sh), value)
	}
	return logstore.Remove(progressKey(sh))
}

// encode returns nil if there is nothing to remember.
func (p *progress) encode() []byte {
	if p.active == 0 && p.activeSince == 0 && len(p.retention)+len(p.arrivals) == 0 {
		return nil
	}
	b := []byte{progressVersion}
	for _, n := range []int64{p.active, p.activeSince, p.compacted, p.purged} {
		b = binary.AppendVarint(b, n)
	}
	b = p.tombstones.appendTo(p.lag.appendTo(p.retention.appendTo(b)))
	if len(p.arrivals) > 0 {
		b = p.arrivals.appendTo(b)
	}
	return b
}

// decodeProgress returns the zero progress for a value that it cannot read. The clocks then
// restart, which only keeps records longer.
func decodeProgress(b []byte) progress {
	if len(b) == 0 || b[0] != progressVersion {
		return progress{}
	}
	r := valueReader{b: b[1:]}
	p := progress{r.varint(), r.varint(), r.varint(), r.varint(), r.timeline(), r.timeline(), r.timeline(), nil}
	if len(r.b) > 0 {
		p.arrivals = r.timeline()
	}
	if r.err != nil {
		return progress{}
	}
	return p
}
