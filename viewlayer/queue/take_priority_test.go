package queue

import (
	"fmt"
	"sync"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// publishWithPriority publishes to a topic as it was looked up earlier, as a binding does.
func (s *stand) publishWithPriority(to *topic.Topic, priority int, body string) error {
	var g publish.WriteBatch
	m := message.Published{Properties: []byte{byte(message.FlagPriority >> 8), 0, byte(priority)}, Body: []byte(body)}
	if err := g.Add([]*topic.Topic{to}, &m, s.clock.Load()); err != nil {
		return err
	}
	return g.Commit(s.t.Context(), s.store, logstore.Txn{})
}

func TestRacingPublishersGiveEachPriorityOnePartition(t *testing.T) {
	t.Parallel()
	const levels = quorumPriorityMax + 1
	c := newCrowd(t, "n1", "n2", "n3")
	s := c.nodes["n1"]
	s.declare("q", "x-queue-type", "quorum")
	consumer, to := s.subscribe(0)
	var all sync.WaitGroup
	for _, node := range c.nodes {
		stale := node.find("q").t
		all.Go(func() {
			for i := range levels {
				priority := (i + int(node.v.epoch)/2) % levels
				if err := node.publishWithPriority(stale, priority, fmt.Sprint(priority)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	to.await(t, "all messages", func() bool { return len(to.got) == 3*levels })
	s.check(consumer.Cancel(t.Context()))
	s.check(consumer.sub.Holder.Close(t.Context(), ChannelClosed))
	for i, h := 0, s.holder("h"); i < 3*levels; i++ {
		s.body("q", h, fmt.Sprint(quorumPriorityMax-i/3))
	}
	_, err := s.v.Delete(t.Context(), "/", "q", "", false, false)
	if s.check(err); s.store.Stats().Shards != 1 {
		t.Error("shards other than the index are left")
	}
	if n := s.store.Count(cursorPrefix); n > 0 {
		t.Errorf("%d cursors are left", n)
	}
}

func TestStarvedPriorityExpiresWhileAHigherOneIsConsumed(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", "x-queue-type", "quorum", argMessageTTL, 1000)
	e, h, to := s.v.NewExpirer(), s.holder("h"), s.find("q").t
	for round := range 4 {
		s.check(s.publishWithPriority(to, 9, "urgent"))
		if round == 1 { // the Expirer has seen the queue with one partition
			s.check(s.publishWithPriority(to, 1, "starved"))
		}
		s.clock.Add(400)
		_, err := e.Round(t.Context())
		s.check(err)
		s.check(h.Settle(t.Context(), []Lease{s.takeSome("q", h, 1)[0].lease}))
	}
	s.expectStored("q", 0)
}
