package dedup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	// A sweep examines every id, so the pause after it grows with their number.
	sweepPause      = time.Second
	sweepPausePerID = 10 * time.Microsecond
	// forgottenAtOnce keeps a transaction small enough to be accepted on a full disk.
	forgottenAtOnce = 1024
)

// Pause returns the pause before the next sweep.
func Pause(s *logstore.Store) time.Duration {
	return sweepPause + time.Duration(s.Count(idPrefix))*sweepPausePerID
}

// Sweep removes the keys of free ids and of deleted queues, and returns the queues that had ids.
// It only frees memory: a Check does not depend on it.
func Sweep(ctx context.Context, topics *topic.Catalog, nowMillis int64) (queues []*topic.Topic, err error) {
	return SweepSettled(ctx, topics, nowMillis, nil)
}

// SweepSettled is Sweep where queues may keep the records of settled messages.
func SweepSettled(ctx context.Context, topics *topic.Catalog, nowMillis int64, settled Settled) (queues []*topic.Topic, err error) {
	sw := sweep{store: topics.Store(), free: map[string][]byte{}}
	var current topic.ID
	var unreadable error
	sw.store.Scan(idPrefix, func(key string, raw []byte) bool {
		if id := queueOf(key); id != current {
			sw.forget(ctx)
			current = id
			sw.queue, unreadable = topics.FindID(id)
			if _, deleted := errors.AsType[*topic.UnknownIDError](unreadable); deleted {
				unreadable = nil
			}
			sw.err = cmp.Or(sw.err, unreadable)
			if sw.queue != nil {
				queues = append(queues, sw.queue)
			}
		}
		taken := unreadable != nil || sw.queue != nil
		if e := decode(raw); sw.queue != nil && e.until <= nowMillis {
			taken, err = e.isQueued(ctx, sw.store, current, settled)
			sw.err = cmp.Or(sw.err, err)
		}
		if !taken {
			sw.add(ctx, key, raw)
		}
		return ctx.Err() == nil
	})
	sw.forget(ctx)
	sw.forgetDropped(ctx)
	return queues, sw.err
}

// sweep collects keys to remove. A queue that fails does not stop the others.
type sweep struct {
	store *logstore.Store
	queue *topic.Topic // the queue of the keys in free; nil if they are removed even while their messages wait
	free  map[string][]byte
	err   error // the first error
}

func (sw *sweep) add(ctx context.Context, key string, raw []byte) {
	if sw.free[key] = raw; len(sw.free) == forgottenAtOnce {
		sw.forget(ctx)
	}
}

// forget removes the collected keys, except those whose message turns out to be in the queue.
func (sw *sweep) forget(ctx context.Context) {
	defer clear(sw.free)
	var err error
	if sw.queue != nil && len(sw.free) > 0 {
		err = locate(ctx, sw.store, sw.queue)
	}
	if err == nil {
		err = sw.removeUnchanged(ctx)
	}
	sw.err = cmp.Or(sw.err, err)
}

func (sw *sweep) removeUnchanged(ctx context.Context) error {
	for {
		txn := logstore.Txn{Wait: logstore.Relaxed}
		for key, raw := range sw.free {
			if now, _ := sw.store.Get(key); bytes.Equal(now, raw) {
				txn.If, txn.Do = append(txn.If, logstore.KeyIs(key, raw)), append(txn.Do, logstore.Remove(key))
			}
		}
		if len(txn.Do) == 0 {
			return nil
		}
		if _, err := sw.store.Commit(ctx, txn); !errors.Is(err, logstore.ErrConflict) {
			return err
		}
	}
}

// forgetDropped removes the read positions of shards that no longer exist.
func (sw *sweep) forgetDropped(ctx context.Context) {
	sw.queue = nil
	sw.store.Scan(readPrefix, func(key string, raw []byte) bool {
		if _, err := sw.store.Live(logstore.Shard(number([]byte(key[len(readPrefix):]), 0))); err != nil {
			sw.add(ctx, key, raw)
		}
		return true
	})
	sw.forget(ctx)
}
