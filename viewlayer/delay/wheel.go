package delay

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
)

const (
	bucketPrefix = "delay/bucket/"
	clockKey     = "delay/clock"

	// tickMillis is the width of the narrowest buckets. It bounds the scheduler to 100 transactions
	// a second unless there is a backlog.
	tickMillis = 10
	// levelBits makes each level's buckets 256 times as wide as those of the level below: 10 ms,
	// 2.6 s, 11 min, 47 h and 497 days. An envelope is copied at most once for each level.
	levelBits = 8
)

// tick is Unix time in units of tickMillis.
type tick uint64

func tickAt(millis int64) tick { return tick(max(millis, 0) / tickMillis) }

// dueTick returns the first tick that begins after a due time, which was rounded down to
// milliseconds.
func dueTick(millis int64) tick { return tickAt(millis) + 1 }

// bucketFor returns the first tick of the widest bucket that holds due and begins after now. The
// result stays the same until that tick, so envelopes with one due time stay in order.
func bucketFor(due, now tick) tick {
	low := (bits.Len64(uint64(due^now)) - 1) / levelBits * levelBits
	return due >> low << low
}

func bucketKey(start tick) string {
	return string(binary.BigEndian.AppendUint64([]byte(bucketPrefix), uint64(start)))
}

type bucket struct {
	start tick
	shard logstore.Shard
}

// never is the start of the bucket after the last.
const never tick = 1 << 56

// nextBucket returns the first bucket that starts at from or later.
func nextBucket(s *logstore.Store, from tick) (bucket, error) {
	key, value, _ := s.Seek(bucketKey(from))
	start, ok := strings.CutPrefix(key, bucketPrefix)
	if !ok {
		return bucket{start: never}, nil
	}
	shard, err := logstore.ParseShardValue(value)
	if err != nil || len(start) != 8 {
		return bucket{}, fmt.Errorf("the key %q is not a valid key for delayed messages", key)
	}
	return bucket{tick(binary.BigEndian.Uint64([]byte(start))), shard}, nil
}

// clock is the value of clockKey. Each step changes it under the condition that it is unchanged, so
// only one of two competing steps takes effect.
type clock struct {
	tick  tick
	steps uint64
}

func readClock(s *logstore.Store) (c clock, unchanged logstore.Condition) {
	raw, _ := s.Get(clockKey)
	if len(raw) >= 16 {
		c = clock{tick(binary.BigEndian.Uint64(raw)), binary.BigEndian.Uint64(raw[8:])}
	}
	return c, logstore.KeyUnchanged(clockKey, raw)
}

func (c clock) put() logstore.Op {
	raw := binary.BigEndian.AppendUint64(nil, uint64(c.tick))
	return logstore.Put(clockKey, binary.BigEndian.AppendUint64(raw, c.steps))
}
