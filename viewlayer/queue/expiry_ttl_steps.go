package queue

import (
	"encoding/binary"
	"slices"
)

// As in RabbitMQ, a message keeps the TTL that its queue had when the message arrived. Otherwise a
// new policy would destroy a backlog at once.

// ttlStep is the TTL of the messages that arrived before a time, in Unix milliseconds.
type ttlStep struct{ until, ttl int64 }

// ttlSteps are a queue's earlier TTLs, oldest first.
type ttlSteps []ttlStep

// ttlStepsMax bounds the steps of a queue that is never empty when its TTL changes.
const ttlStepsMax = 16

// at returns the TTL of a message that arrived at a time, given the queue's present TTL.
func (s ttlSteps) at(arrival, present int64) int64 {
	for _, step := range s {
		if arrival < step.until {
			return step.ttl
		}
	}
	return present
}

// with returns a copy of s with a step appended. Beyond ttlStepsMax, it merges the two oldest steps
// and keeps the longer TTL, so no message expires early.
func (s ttlSteps) with(last ttlStep) ttlSteps {
	s = append(slices.Clone(s), last)
	if len(s) > ttlStepsMax {
		s[1].ttl = max(s[0].ttl, s[1].ttl)
		s = s[1:]
	}
	return s
}

// expire reports whether the messages of any step have a TTL.
func (s ttlSteps) expire() bool {
	return slices.ContainsFunc(s, func(step ttlStep) bool { return step.ttl != never })
}

// encode returns the time and the TTL of each step as 8 bytes each, big-endian.
func (s ttlSteps) encode() string {
	var b []byte
	for _, step := range s {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(step.until)), uint64(step.ttl))
	}
	return string(b)
}

func parseTTLSteps(encoded string) (s ttlSteps) {
	for b := []byte(encoded); len(b) >= 16; b = b[16:] {
		s = append(s, ttlStep{int64(binary.BigEndian.Uint64(b)), int64(binary.BigEndian.Uint64(b[8:]))})
	}
	return s
}
