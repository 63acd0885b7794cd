package queue

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// keeping is the part of the model that says which settled messages the log still has.
type keeping struct {
	policy   topic.AckPolicy
	kept     map[int64]bool // offsets
	reader   int64          // the offset that the reader has reached
	isReader bool
}

// settle takes a message out of the model's queue.
func (m *model) settle(offset int64) {
	delete(m.messages, offset)
	if m.policy != topic.Delete {
		m.kept[offset] = true
	}
}

// changeKeeping changes the ack policy or the reader, or sweeps, and returns what it has done.
func (m *model) changeKeeping(s *stand, r *rand.Rand) string {
	switch r.IntN(5) {
	case 0:
		m.policy = oneOf(r, topic.Delete, topic.UntilRead, topic.UntilRead, topic.Retain)
		s.set("q", topic.ConfigAckPolicy, m.policy.String())
		return fmt.Sprint("policy ", m.policy)
	case 1:
		m.isReader, m.reader = r.IntN(4) > 0, m.reader+r.Int64N(m.next-m.reader+1)
		return fmt.Sprint("reader ", m.isReader, m.reader)
	}
	s.v.attached.readers = []Readers{func(topics []*topic.Topic, need topic.Need) error {
		if m.isReader {
			need(topics[0], 0, m.reader, topic.Reader{})
		}
		return nil
	}}
	s.sweepSettled(keepForEver)
	maps.DeleteFunc(m.kept, func(offset int64, _ bool) bool {
		return m.policy == topic.Delete || m.policy == topic.UntilRead && (!m.isReader || offset < m.reader)
	})
	return "sweep settled"
}

var keepForEver = topic.Defaults{Retention: -1, RetentionBytes: -1}

// sweepSettled runs one round of a new SettledSweeper.
func (s *stand) sweepSettled(d topic.Defaults) {
	s.t.Helper()
	s.check(s.v.awaitLatest(s.t.Context()))
	_, err := s.v.NewSettledSweeper(d, time.Second).Round(s.t.Context())
	s.check(err)
}

// offsets returns the offsets of the records in the first partition of a queue.
func (s *stand) offsets(queue string) (stored []int64) {
	s.t.Helper()
	s.check(commitDurable(s.store))
	for it, err := range new(finder).between(s.store, s.find(queue).Topic().Shards[0], 0, maxOffset) {
		s.check(err)
		stored = append(stored, it.offset)
	}
	return stored
}

// compareRecords checks that the log has the unsettled and the kept messages, and no others.
func (m *model) compareRecords(t *testing.T, s *stand, when string) {
	t.Helper()
	want := slices.AppendSeq(slices.Collect(maps.Keys(m.messages)), maps.Keys(m.kept))
	slices.Sort(want)
	if stored := s.offsets("q"); !slices.Equal(stored, want) {
		t.Fatalf("%s: under policy %v the log has the offsets %v, want %v", when, m.policy, stored, want)
	}
}
