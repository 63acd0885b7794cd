package producer

import (
	"encoding/binary"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/stored"
)

// batchesKept is how many of a producer's batches a shard remembers. Clients have at most five in
// flight, and can only resend one of those.
const batchesKept = 5

type batchRange struct {
	first, last int32
	hint        int64 // a lower bound for its base offset, which was not known when the transaction was built
}

// producerState is what a shard remembers of a producer:
//
//	version  u8       1
//	epoch    uvarint
//	at       varint   Unix milliseconds of the last batch
//	batches  uvarint  number, 1 to 5; of each, the oldest first: first and last sequence and hint, uvarint each
type producerState struct {
	epoch   int16
	at      int64
	batches []batchRange
}

func (s *producerState) encode() []byte {
	b := make([]byte, 0, 16+batchesKept*20)
	b = append(b, valueVersion)
	b = binary.AppendUvarint(b, uint64(s.epoch))
	b = binary.AppendVarint(b, s.at)
	b = binary.AppendUvarint(b, uint64(len(s.batches)))
	for _, r := range s.batches {
		b = binary.AppendUvarint(b, uint64(r.first))
		b = binary.AppendUvarint(b, uint64(r.last))
		b = binary.AppendUvarint(b, uint64(r.hint))
	}
	return b
}

func decodeProducer(key string, v []byte) (producerState, error) {
	r := stored.Read(key, v, valueVersion)
	s := producerState{epoch: int16(r.Uvarint()), at: r.Varint(), batches: make([]batchRange, 0, batchesKept+1)}
	n := r.Uvarint()
	if n < 1 || n > batchesKept {
		r.Fail("the producer's state has an invalid number of batches")
	}
	for ; n > 0 && r.OK(); n-- {
		s.batches = append(s.batches, batchRange{int32(r.Uvarint()), int32(r.Uvarint()), int64(r.Uvarint())})
	}
	return s, r.End()
}

// duplicate returns the batch that is the same as b, nil if none is.
func (s *producerState) duplicate(epoch int16, b batchRange) *batchRange {
	if epoch != s.epoch {
		return nil
	}
	i := slices.IndexFunc(s.batches, func(r batchRange) bool { return r.first == b.first && r.last == b.last })
	if i < 0 {
		return nil
	}
	return &s.batches[i]
}

// add remembers a batch that follows the last one, or is the first of a new epoch.
func (s *producerState) add(id int64, epoch int16, b batchRange) error {
	want := advance(s.batches[len(s.batches)-1].last, 1)
	switch {
	case epoch < s.epoch:
		return &InvalidEpochError{id, epoch, s.epoch}
	case epoch > s.epoch:
		s.epoch, s.batches, want = epoch, s.batches[:0], 0
	}
	if b.first != want {
		return &OutOfOrderSequenceError{id, epoch, b.first, want}
	}
	s.batches = append(s.batches, b)
	if len(s.batches) > batchesKept {
		s.batches = s.batches[1:]
	}
	return nil
}

type offsetKey struct {
	shard logstore.Shard
	id    int64
	epoch int16
	first int32
}

// offsetCache remembers the offsets of the last batches, in a ring.
type offsetCache struct {
	offsets map[offsetKey]int64
	ring    []offsetKey
	at      int // index of the oldest entry in ring
	max     int
}

func newOffsetCache(n int) offsetCache {
	return offsetCache{offsets: map[offsetKey]int64{}, max: max(n, 1)}
}

func (c *offsetCache) put(k offsetKey, offset int64) {
	if _, there := c.offsets[k]; there {
		c.offsets[k] = offset
		return
	}
	if len(c.ring) < c.max {
		c.ring = append(c.ring, k)
	} else {
		delete(c.offsets, c.ring[c.at])
		c.ring[c.at] = k
		c.at = (c.at + 1) % c.max
	}
	c.offsets[k] = offset
}

func (c *offsetCache) get(k offsetKey) (int64, bool) {
	offset, ok := c.offsets[k]
	return offset, ok
}
