package delay

import (
	"context"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// CountFor returns how many records wait for a topic. Messages to an exchange do not count, because
// they are routed only when they are due. It reads all delayed messages, in the order in which they
// move between shards. A record that the scheduler moves meanwhile may therefore count twice, but
// is missed only if it has reached the topic.
func (s *Scheduler) CountFor(ctx context.Context, t *topic.Topic) (n int64, err error) {
	inbox, exists := publish.FindInbox(s.store)
	if !exists {
		return 0, nil
	}
	l := lister{topics: s.opts.Topics, visit: func(w *Waiting) bool {
		if w.target == t.ID || w.Topic != nil && w.Topic.ID == t.ID {
			n++
		}
		return ctx.Err() == nil
	}}
	visit := func(sh logstore.Shard) error {
		if err := s.awaitReadable(ctx, sh); err != nil {
			return err
		}
		return l.visitShard(sh, 0)
	}
	visitHeld := func() error {
		for id, sh := range heldShards(s.store) {
			if id == t.ID {
				return visit(sh)
			}
		}
		return nil
	}
	err = visit(inbox)
	if err == nil && !t.Importing { // records leave the held shard after an import, and enter it during one
		err = visitHeld()
	}
	for b := (bucket{}); err == nil; {
		if b, err = nextBucket(s.store, b.start+1); err != nil || b.start == never {
			break
		}
		err = visit(b.shard)
	}
	if err == nil && t.Importing {
		err = visitHeld()
	}
	if ctx.Err() != nil {
		return 0, ctx.Err()
	}
	return n, err
}

// awaitReadable waits for envelopes that were moved from another shard and are not readable yet.
func (s *Scheduler) awaitReadable(ctx context.Context, sh logstore.Shard) error {
	next, _ := s.store.Next(sh) // an emptied bucket has no offsets
	if _, readable, _ := s.store.Bounds(sh); readable >= next {
		return nil
	}
	return s.store.AwaitDurable(ctx)
}
