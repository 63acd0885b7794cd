package amqp

import (
	"cmp"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
)

// channelsAtOnce bounds the channels of a connection whose acknowledgements are on their way.
const channelsAtOnce = 64

// gatheredAcks are acknowledgements whose credit is free already, and which wait for their commit
// (docs/design/amqp.md#gathered-acks). The settler's lock guards them.
type gatheredAcks struct {
	batches  []batch // one for each channel
	places   map[*channel]int
	messages int
	due      bool // gatherAcksFor has passed
	timer    *time.Timer
}

// mayGather reports whether an acknowledgement may free its credit at once. Behind a requeue it may
// not, or a later message would be delivered before the requeued one. The lock is held.
func (s *settler) mayGather() bool {
	return s.c.s.gatherAcksFor > 0 && s.goingBack == 0 && s.flushing == 0
}

// gather adds acknowledgements, and copies them. The lock is held.
func (s *settler) gather(ch *channel, es []entry) {
	g := &s.gathered
	if g.messages == 0 {
		g.places = map[*channel]int{}
		g.timer = time.AfterFunc(s.c.s.gatherAcksFor, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			g.due = g.messages > 0
			s.work.Signal()
		})
	}
	place, known := g.places[ch]
	if !known {
		place, g.places[ch] = len(g.batches), len(g.batches)
		g.batches = append(g.batches, batch{ch: ch, holder: ch.holder, how: acknowledged})
	}
	g.batches[place].entries = append(g.batches[place].entries, es...)
	g.messages += len(es)
}

// areAcksDue reports whether gathered acknowledgements must be committed now. The lock is held.
func (s *settler) areAcksDue() bool {
	g := &s.gathered
	return g.messages > 0 && (g.due || g.messages >= amqpconn.GatheredAcksMax || s.flushing > 0 || s.stopping)
}

// settleGathered commits the gathered acknowledgements. The channels' transactions share a round
// trip. The lock is held, and is released meanwhile.
func (s *settler) settleGathered() {
	g := s.gathered
	g.timer.Stop()
	s.gathered = gatheredAcks{}
	s.mu.Unlock()
	err := logstore.TryInParallel(nil, channelsAtOnce, len(g.batches), func(i int) error {
		return s.settle(&g.batches[i], appendLeases(nil, g.batches[i].entries))
	})
	s.mu.Lock()
	s.pending -= g.messages
	s.err = cmp.Or(s.err, err)
	s.idle.Broadcast()
}
