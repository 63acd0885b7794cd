package queue

import (
	"context"
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A share lists the records whose dead letters it has written, in a shard with the format of a
// retry shard. Those records are settled. The list lets an operator count them and redrive them
// without reading the dead-letter topic, where any producer could forge a dead letter.

const (
	shareDeadPrefix = "share-dead/"

	// Two values stand in for the delay of a retry shard.
	parkedDelay = 0  // the shard of a share's parked records; a real delay is at least 1
	neverDue    = -1 // the list of a share's dead records

	// deadTrimPause is the interval in ms at which deleted records are removed from the lists.
	deadTrimPause = 60_000
)

// The states of a share group's failed records, besides StateDelayed.
const (
	StateParked State = "parked" // its dead letter cannot be written yet
	StateDead   State = "dead-lettered"
)

// failedShards returns the shards that list a share's records in one of the three failed states.
func (v *View) failedShards(share *topic.Topic, state State) []retryShard {
	switch state {
	case StateDead:
		return v.retryShards(retryKey(share.ID, neverDue))
	case StateParked:
		return v.retryShards(retryKey(share.ID, parkedDelay))
	}
	parked := retryKey(share.ID, parkedDelay)
	return slices.DeleteFunc(v.retryShards(ofTopic(retryPrefix, share.ID)), func(s retryShard) bool { return s.key == parked })
}

// ShareFailures counts the failed records of a share group in one topic.
type ShareFailures struct {
	Retrying     int64 `json:"retrying,omitempty"`
	DeadLettered int64 `json:"dead_lettered,omitempty"` // excludes redriven records
	Parked       int64 `json:"parked,omitempty"`
	// Blocker names the dead-letter topic of parked records, and says why it does not accept them.
	Blocker string `json:"obstacle,omitempty"`
}

// ShareFailures returns a group's counts, on all nodes. They are 0 if the group has not read t.
func (v *View) ShareFailures(t *topic.Topic, group string) (f ShareFailures) {
	share, err := v.shares.takenBy(t, group)
	if err != nil {
		return f
	}
	f.Parked = v.countWaiting(retryKey(share.ID, parkedDelay))
	f.Retrying = max(v.countWaiting(ofTopic(retryPrefix, share.ID))-f.Parked, 0)
	f.DeadLettered = v.countWaiting(retryKey(share.ID, neverDue))
	if f.Parked > 0 {
		f.Blocker = v.shares.blocker(share)
	}
	return f
}

// EachParkedShare calls visit for each pair of topic and share group that has parked records.
func (v *View) EachParkedShare(visit func(t *topic.Topic, group string, f ShareFailures)) {
	for _, s := range v.retryShards(retryPrefix) {
		if s.key != retryKey(s.queueID(), parkedDelay) {
			continue
		}
		key, _ := v.store.Get(ofTopic(shareIDPrefix, s.queueID()))
		source, group := parseShareKey(string(key))
		if t, err := v.topics.FindID(source); err == nil {
			if f := v.ShareFailures(t, group); f.Blocker != "" {
				visit(t, group, f)
			}
		}
	}
}

// FindShareFailure returns the state of a record that waits for a retry, is parked or is
// dead-lettered. For any other record the state is empty.
func (v *View) FindShareFailure(t *topic.Topic, group string, at Position) (found Retry, in State, err error) {
	share, err := v.shares.takenBy(t, group)
	for _, state := range []State{StateDelayed, StateParked, StateDead} {
		if err == nil && in == "" {
			err = v.eachRetryIn(v.failedShards(share, state), func(r Retry) bool {
				if r.Position == at {
					found, in = r, state
				}
				return in == ""
			})
		}
	}
	return found, in, err
}

// ShareRedriven is the result of RedriveShare.
type ShareRedriven struct {
	Redriven int64 `json:"redriven"`
	Gone     int64 `json:"gone"` // the topic no longer has these records
}

// RedriveShare makes up to limit parked and dead-lettered records ready again, for this group alone
// and with a new delivery count. With retries, it also ends the delay of waiting records. It
// returns once that is durable. After an error, the result covers the committed transactions.
func (v *View) RedriveShare(ctx context.Context, t *topic.Topic, group string, limit int64, retries bool) (done ShareRedriven, err error) {
	if err := canShare(t, group); err != nil {
		return done, err
	}
	if err := v.awaitLatest(ctx); err != nil {
		return done, err
	}
	share, err := v.shares.at(shareKey(t.ID, group))
	if errtype.Is[*topic.UnknownIDError](err) {
		return done, nil // the group has not read the topic
	} else if err != nil {
		return done, err
	}
	shards := slices.Concat(v.failedShards(share, StateDead), v.failedShards(share, StateParked))
	if retries {
		shards = append(shards, v.failedShards(share, StateDelayed)...)
	}
	ends := make([]int64, len(shards)) // records that fail again during the redrive are not redriven
	for i, s := range shards {
		_, ends[i], _ = v.store.Bounds(s.shard) // a dropped shard has no records
	}
	for i, s := range shards {
		for more := true; more && done.Redriven < limit; {
			if more, err = v.shares.redriveSome(ctx, share, s.shard, ends[i], limit, &done); isOvertaken(err) {
				more, err = !v.shares.isDeleted(share) && errors.Is(err, logstore.ErrConflict), v.awaitLatest(ctx)
			}
			if err != nil {
				return done, err
			}
		}
	}
	_, err = v.store.Commit(ctx, logstore.Txn{})
	return done, err
}

// redriveSome requeues the first records of a shard below end, and reports whether there were any.
func (s *shares) redriveSome(ctx context.Context, share *topic.Topic, shard logstore.Shard, end, limit int64, done *ShareRedriven) (bool, error) {
	head, err := s.v.readRetries(shard, never)
	if err != nil || len(head.retries) == 0 || head.first >= end {
		return false, err
	}
	head.truncate(int(min(end-head.first, limit-done.Redriven)))
	q, err := s.v.queue(share)
	if err != nil {
		return false, err
	}
	all := len(head.retries)
	head.retries = slices.DeleteFunc(head.retries, func(r retry) bool { return s.isRecordGone(q.latestRules().topic, r) })
	for i := range head.retries {
		if r := &head.retries[i]; r.isDead {
			r.acquired, r.failed = 0, 0
		}
	}
	// The new stamp stops a sweep that has found these records settled, as in a replay.
	source, _ := parseShareKey(share.Owner)
	txn := head.removal(shard)
	if t, err := s.v.topics.FindID(source); err == nil && t.MayHoldSettled() {
		txn.If, txn.Do = append(txn.If, t.Exists()), append(txn.Do, logstore.Put(ofTopic(replayPrefix, source), s.v.uniqueValue()))
	}
	if err := q.requeueRetries(ctx, txn, &head, s.v.now().UnixMilli()); err != nil {
		return false, err
	}
	done.Redriven, done.Gone = done.Redriven+int64(len(head.retries)), done.Gone+int64(all-len(head.retries))
	return true, nil
}

func (s *shares) isRecordGone(share *topic.Topic, r retry) bool {
	if r.part >= len(share.Shards) {
		return false // this version of the share is older than the partition
	}
	has, err := partition.Has(s.v.store, share.Shards[r.part], r.offset)
	return !has && err == nil
}

// trimDead drops the lists of deleted shares, and trims the others up to their first record that
// the topic still has. A list therefore grows no longer than its topic keeps records.
func (s *shares) trimDead(ctx context.Context) (failed error) {
	now := s.v.now().UnixMilli()
	if now-s.deadTrimmed.Load() < deadTrimPause {
		return nil
	}
	s.deadTrimmed.Store(now)
	for _, list := range s.v.retryShards(shareDeadPrefix) {
		share, err := s.v.findID(topic.ID([]byte(list.key[len(shareDeadPrefix):])))
		if errtype.Is[*topic.UnknownIDError](err) {
			_, err = s.v.store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.DropShard(list.shard), logstore.Remove(list.key)}, Wait: logstore.Relaxed})
		} else if err == nil {
			err = s.trimList(ctx, share, list.shard)
		}
		if !isOvertaken(err) {
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

func (s *shares) trimList(ctx context.Context, share *topic.Topic, list logstore.Shard) error {
	for {
		head, err := s.v.readRetries(list, never)
		if kept := slices.IndexFunc(head.retries, func(r retry) bool { return !s.isRecordGone(share, r) }); kept >= 0 {
			head.truncate(kept)
		}
		if err != nil || len(head.retries) == 0 {
			return err
		}
		if _, err := s.v.store.Commit(ctx, head.removal(list)); err != nil {
			return err
		}
	}
}
