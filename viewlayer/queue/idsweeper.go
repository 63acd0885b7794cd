package queue

import (
	"cmp"
	"context"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/dedup"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// IDSweeper deletes the deduplication IDs that are no longer needed or exceed their queue's
// x-cache-size. One node of a cluster runs it, on one goroutine.
type IDSweeper struct {
	v      *View
	logged map[topic.ID]bool // the queues whose eviction was logged in the current minute
	minute time.Time
}

// NewIDSweeper returns an IDSweeper for all queues of the log.
func (v *View) NewIDSweeper() *IDSweeper { return &IDSweeper{v: v} }

// Round sweeps once, and returns the pause before the next round.
func (s *IDSweeper) Round(ctx context.Context) (time.Duration, error) {
	now := s.v.now()
	if now.Sub(s.minute) >= time.Minute {
		s.minute, s.logged = now, map[topic.ID]bool{}
	}
	queues, err := dedup.SweepSettled(ctx, s.v.topics, now.UnixMilli(), s.v.settledSoFar())
	for _, t := range queues {
		err = cmp.Or(err, s.evict(ctx, t))
	}
	return dedup.Pause(s.v.store), err
}

func (s *IDSweeper) evict(ctx context.Context, t *topic.Topic) error {
	args, err := argumentsOf(t)
	if err != nil {
		return err
	}
	size := (&arguments{table: args}).cacheSize()
	n, err := dedup.Evict(ctx, s.v.store, t, size)
	if err == nil {
		s.v.topics.NoteIncident(topic.IncidentIDsForgotten, t.Namespace, t.Name, int64(n), nil)
	}
	if n > 0 && err == nil && !s.logged[t.ID] {
		s.logged[t.ID] = true
		s.v.log.Warnf("queue '%s' in vhost '%s' has forgotten %d ids early and may store their duplicates, because its %s is %d",
			t.Name, t.Namespace, n, argCacheSize, size)
	}
	return err
}
