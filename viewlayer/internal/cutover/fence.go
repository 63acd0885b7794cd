package cutover

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

// A writer of messages for both a queue and a topic reads the vhost's Version, waits for the
// queue's fence, reads the state, and commits on the condition that the version is unchanged.
// Raising a fence replaces the version. No such message can therefore commit while the fence
// exists, and each later one sees the state that the fence's owner has written.

// FenceTimeout is how long a fence may exist before its owner counts as dead. An owner that was
// only slow fails its condition and starts again.
const FenceTimeout = 3 * time.Second

// Version returns the condition that no fence is raised in a vhost from now on. If inUse is false,
// the vhost has neither fences nor cutovers.
func Version(s *logstore.Store, vhost string) (unchanged logstore.Condition, inUse bool) {
	key := versionPrefix + vhost
	raw, inUse := s.Get(key)
	return logstore.KeyUnchanged(key, raw), inUse
}

// Raise returns the transaction that raises the queue's fence. The token must be unique.
func (q Queue) Raise(token []byte) logstore.Txn {
	return logstore.Txn{
		If:         []logstore.Condition{logstore.KeyAbsent(q.key(fencePrefix))},
		Do:         []logstore.Op{logstore.Put(q.key(fencePrefix), token), logstore.Put(versionPrefix+q.Vhost, token)},
		FreesSpace: true,
	}
}

// Lower returns the transaction that removes the fence with this token. A change of the state must
// be part of that transaction.
func (q Queue) Lower(token []byte) logstore.Txn {
	key := q.key(fencePrefix)
	return logstore.Txn{If: []logstore.Condition{logstore.KeyIs(key, token)}, Do: []logstore.Op{logstore.Remove(key)}}
}

// AwaitFence returns when the queue's current fence is gone, if it has one. It removes the fence
// after FenceTimeout, so a writer does not depend on any other node.
func (q Queue) AwaitFence(ctx context.Context, s *logstore.Store) error {
	key := q.key(fencePrefix)
	token, raised := s.Get(key)
	if !raised {
		return nil
	}
	changes := s.Watch(key)
	defer changes.Stop()
	waiting, cancel := context.WithTimeout(ctx, FenceTimeout)
	defer cancel()
	for err := error(nil); err == nil; _, err = changes.Next(waiting) {
		if now, _ := s.Get(key); !bytes.Equal(now, token) {
			return nil
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	// The fences of one move have the same token. Removing all saves a timeout for each of them.
	lower := q.Lower(token)
	for _, peer := range queuesUnder(s, fencePrefix) {
		if other, _ := s.Get(peer.key(fencePrefix)); peer != q && bytes.Equal(other, token) {
			lower.Do = append(lower.Do, peer.Lower(token).Do...)
		}
	}
	return commitUnlessChanged(ctx, s, lower)
}

// Sweep removes abandoned fences, and the versions of vhosts that no longer use cutovers.
func Sweep(ctx context.Context, s *logstore.Store) (err error) {
	for _, q := range queuesUnder(s, fencePrefix) {
		err = errors.Join(err, q.AwaitFence(ctx, s))
	}
	var unused []logstore.Txn
	s.Scan(versionPrefix, func(key string, raw []byte) bool {
		// The fences are counted first, because a state appears when its fence is removed.
		if vhost := key[len(versionPrefix):]; s.Count(inVhost(fencePrefix, vhost)) == 0 && s.Count(inVhost(statePrefix, vhost)) == 0 {
			unused = append(unused, logstore.Txn{If: []logstore.Condition{logstore.KeyIs(key, raw)}, Do: []logstore.Op{logstore.Remove(key)}})
		}
		return true
	})
	for _, txn := range unused {
		err = errors.Join(err, commitUnlessChanged(ctx, s, txn))
	}
	return err
}

func commitUnlessChanged(ctx context.Context, s *logstore.Store, txn logstore.Txn) error {
	txn.Wait = logstore.Relaxed
	if _, err := s.Commit(ctx, txn); !errors.Is(err, logstore.ErrConflict) {
		return err
	}
	return nil
}
