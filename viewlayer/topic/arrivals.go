package topic

import (
	"math"
	"slices"
	"strconv"
	"strings"
)

// A Kafka record has its producer's timestamp, which may be hours off in either direction. A queue
// that adopts the topic needs the arrival time for its TTL. The retention sweep therefore samples
// the end offsets of implicit topics, and the adoption stores those samples in the topic
// (docs/internals/queues.md#adoption).

const (
	arrivalsMax        = 16  // samples per partition
	adoptedArrivalsMax = 512 // samples per adopted topic, unless it has more partitions
)

// noteArrivals records that all records of the partition have arrived by now.
func (s *sweep) noteArrivals() {
	if s.topic.Implicit != ImplicitKafka || s.topic.LogAppendTime() {
		s.arrivals = nil
		return
	}
	s.arrivals.note(s.next, s.now, 0)
	s.arrivals = s.arrivals.thinned(s.first, s.now, arrivalsMax)
}

// thinned reduces the samples for the offsets from first on to a given number. A dropped sample's
// records fall to the next sample, so it drops those whose error is smallest relative to their age.
// The error of the first sample is unknown, so it stays. Otherwise old records would never age.
func (l timeline) thinned(first, now int64, most int) timeline {
	l = slices.DeleteFunc(l, func(m mark) bool { return m.end <= first })
	for len(l) > max(most, 1) {
		drop, least := 0, math.Inf(1)
		for i := 1; i < len(l)-1; i++ {
			gap := l[i+1].at - l[i-1].at
			if share := float64(gap) / float64(max(now-l[i].at, 1)); share < least {
				drop, least = i, share
			}
		}
		l = slices.Delete(l, drop, drop+1)
	}
	return l
}

// arrivalsUntilNow returns the arrival samples of each partition of a topic that is being adopted.
func (c *Catalog) arrivalsUntilNow(t *Topic) (all []timeline, now int64) {
	ends := make([]int64, len(t.Shards))
	for part, sh := range t.Shards {
		ends[part], _ = c.store.Next(sh) // the adoption of a deleted topic fails
	}
	now = c.now().UnixMilli()
	for part, sh := range t.Shards {
		stored, _ := c.store.Get(progressKey(sh))
		first, _, _ := c.store.Bounds(sh)
		l := decodeProgress(stored).arrivals
		l.note(ends[part], now, math.MinInt64) // even if the clock of the sweep was ahead
		all = append(all, l.thinned(first, now, adoptedArrivalsMax/len(t.Shards)))
	}
	return all, now
}

// ArrivedBy returns a time in Unix milliseconds by which a record had arrived, if it was there when
// the topic was adopted. That is at most one retention sweep late for recent records.
func (t *Topic) ArrivedBy(partition int, offset int64) (at int64, known bool) {
	if partition < len(t.arrivals) {
		for _, m := range t.arrivals[partition] {
			if offset < m.end {
				return min(m.at, t.AdoptedAt), true
			}
		}
	}
	return 0, false
}

// encodeAdoption returns the value of markAdopted: AdoptedAt in decimal, a space, and the arrivals
// of each partition.
func (t *Topic) encodeAdoption() string {
	b := append(strconv.AppendInt(nil, t.AdoptedAt, 10), ' ')
	for _, l := range t.arrivals {
		b = l.appendTo(b)
	}
	return string(b)
}

func (t *Topic) readAdoption(value string) {
	at, arrivals, _ := strings.Cut(value, " ")
	t.Adopted = true
	t.AdoptedAt, _ = strconv.ParseInt(at, 10, 64) // earlier releases write no value
	for r := (valueReader{b: []byte(arrivals)}); len(r.b) > 0; {
		if l := r.timeline(); r.err == nil {
			t.arrivals = append(t.arrivals, l)
		}
	}
}
