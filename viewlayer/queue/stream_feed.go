package queue

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	feeds "github.com/polylog-broker/polylog/viewlayer/feed"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// forFeed is the purpose of a stream that subscribers share (package feed). No other stream is
// deleted with its last reader, and only the broker can declare one. Its messages do not count as
// ready, because most have been delivered, and alarms would take them for a backlog.
const forFeed Purpose = feeds.Purpose

func isFeed(t *topic.Topic) bool { return t.AutoDelete && !t.IsQueue() && PurposeOf(t) == forFeed }

// creatingFeed marks a new feed as having had a consumer, so that Reap deletes it if its node dies
// before the first consumer arrives. A single node's feeds are transient, and need no mark.
func creatingFeed(t *topic.Topic) []logstore.Op {
	if !t.Durable || !isFeed(t) {
		return nil
	}
	return []logstore.Op{logstore.Put(ofTopic(latestPrefix, t.ID), append([]byte{latestAutoDelete}, t.ID[:]...))}
}

// feedMark records a feed's end offset at a point in time. Feeds are trimmed by these marks,
// because retention runs too rarely and uses timestamps that publishers control.
type feedMark struct {
	t   *topic.Topic
	at  time.Time // zero until the sweeper has looked
	end int64
}

// trimFeeds removes the messages that have been in their feeds for longer than feed.Keep.
func (s *SettledSweeper) trimFeeds(ctx context.Context) error {
	var due []feedMark
	now := s.v.now()
	for _, m := range s.feeds {
		if now.Sub(m.at) < feeds.Keep {
			continue
		}
		first, next, err := s.v.store.Bounds(m.t.Shards[0])
		if err != nil { // the feed has been deleted
			continue
		}
		if first < m.end {
			due = append(due, *m)
		}
		m.at, m.end = now, next
	}
	return logstore.TryInParallel(s.v.spawn, deletedAtOnce, len(due), func(i int) error { return s.v.trimFeed(ctx, due[i]) })
}

func (v *View) trimFeed(ctx context.Context, m feedMark) error {
	sh := m.t.Shards[0]
	cut := min(m.end, partition.Held(v.store, sh))
	n, err := v.store.LiveBetween(sh, 0, cut)
	if err == nil && n > 0 {
		if _, err = v.store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.TrimBefore(sh, cut)}, Wait: logstore.Relaxed}); err == nil {
			m.t.End(topic.EndRetention, topic.Handled, n)
		}
	}
	return (&removal{t: m.t}).explain(err)
}

// noteFeed starts or stops tracking a feed after a catalog change. t is nil if the topic was
// deleted.
func (s *SettledSweeper) noteFeed(key string, t *topic.Topic) {
	if t == nil || !isFeed(t) {
		delete(s.feeds, key)
	} else if m := s.feeds[key]; m == nil || m.t.ID != t.ID {
		s.feeds[key] = &feedMark{t: t}
	}
}
