package group

import (
	"context"
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// importsPerTxn keeps a transaction of Import below the log's limit on conditions.
const importsPerTxn = 1024

// Import stores the offsets that a group has committed at another broker, on any node, and does not
// wait for the disk. It lowers no offset, because the group may have read further here. It undoes
// no rewind either, unless the group has since passed its former offset at the other broker, and
// reports that it has kept one.
//
// If the group has members, the error is a *NonEmptyGroupError, unless they wait for these offsets.
// It matches logstore.ErrConflict after a race.
func (c *Coordinator) Import(ctx context.Context, group string, t *topic.Topic, bookmarks []Bookmark) (isRewound bool, err error) {
	if err := c.opts.Topics.MarkReaders(ctx, group, t); err != nil {
		return false, err
	}
	n, isAwaited, left := groupName{t.Namespace, group}, c.awaitsImport(group, t), len(bookmarks)
	for some := range slices.Chunk(bookmarks, importsPerTxn) {
		membership, err := c.Memberless(t.Namespace, group)
		_, hasMembers := errors.AsType[*NonEmptyGroupError](err)
		if err != nil && !(hasMembers && isAwaited) {
			return false, err
		}
		committed, unchanged, err := c.Committed(group, t)
		if err != nil {
			return false, err
		}
		txn, err := c.Committing(group, t, 0, nil)
		if err != nil {
			return false, err
		}
		added, before := 0, len(txn.Do)
		for _, b := range some {
			b.Topic, b.LeaderEpoch, b.Committed = t.ID, -1, c.opts.Now().UnixMilli() // the leader epochs belong to the other broker
			at := committed[b.Partition]
			old, _, _ := c.Fetch(t.Namespace, group, b.TopicPartition) // Committed has decoded it
			if 0 <= at && at < b.Offset && b.Offset <= old.RewoundFrom {
				isRewound = true
				continue
			}
			if b.Offset <= at || at >= 0 && hasMembers {
				if old.RewoundFrom == 0 {
					continue
				}
				old.RewoundFrom = 0 // the other broker was rewound too, or the group has moved on
				b = old
			}
			key, value := n.bookmarkKey(b.TopicPartition), b.encode()
			txn.If, txn.Do = append(txn.If, unchanged[b.Partition]), append(txn.Do, logstore.Put(key, value))
			if at < 0 {
				added += entryBytes + len(key) + len(value)
			}
		}
		if left -= len(some); left == 0 && isAwaited {
			txn.Do = append(txn.Do, logstore.Remove(awaitedKey(group, t)))
		} else if isAwaited && slices.Max(committed) < 0 {
			txn.If, txn.Do = append(txn.If, t.Unchanged()), append(txn.Do, logstore.Put(awaitedKey(group, t), []byte{1}))
		}
		if len(txn.Do) == before {
			continue
		}
		if added > 0 {
			if err := c.opts.Store.Memory().AdmitState(added); err != nil {
				return false, err
			}
		}
		txn.If, txn.Wait = append(txn.If, membership), logstore.Relaxed
		if _, err := c.opts.Store.Commit(ctx, txn); err != nil {
			return false, err
		}
	}
	return isRewound, nil
}
