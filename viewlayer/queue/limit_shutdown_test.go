package queue

import (
	"errors"
	"testing"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A limited queue commits its messages first, and waits for the fsync with a second commit.
func TestAShutdownAfterStoringHasAnUnknownOutcome(t *testing.T) {
	s := newStand(t)
	s.declare("q", "x-max-length", 5, "x-overflow", "reject-publish")
	g := &publish.WriteBatch{Log: s.store, Gate: s.v}
	s.check(g.Add([]*topic.Topic{s.find("q").Topic()}, &message.Published{RoutingKey: []byte("q"), Properties: []byte{0x10, 0, 2}}, 1))
	err := g.Store(t.Context(), s.store, publish.Plan{Commit: func(txn logstore.Txn) error {
		_, err := s.store.Commit(t.Context(), txn)
		return errors.Join(err, s.store.Close())
	}})
	if !errtype.Is[*logstore.UnknownOutcomeError](err) {
		t.Errorf("the message is stored, but its publisher is told: %v", err)
	}
}
