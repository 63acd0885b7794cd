package group

import (
	"context"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// importsPerTxn keeps a transaction of Import below the log's limit on conditions.
const importsPerTxn = 1024

// Import stores the offsets that a group has committed at another broker, on any node, and does not
// wait for the disk. It lowers no offset, because the group may have read further here. The error
// is a *NonEmptyGroupError if the group has members, and matches logstore.ErrConflict after a race.
func (c *Coordinator) Import(ctx context.Context, group string, t *topic.Topic, bookmarks []Bookmark) error {
	if err := c.opts.Topics.MarkReaders(ctx, group, t); err != nil {
		return err
	}
	n := groupName{t.Namespace, group}
	for some := range slices.Chunk(bookmarks, importsPerTxn) {
		memberless, err := c.Memberless(t.Namespace, group)
		if err != nil {
			return err
		}
		committed, unchanged, err := c.Committed(group, t)
		if err != nil {
			return err
		}
		txn, err := c.Committing(group, t, 0, nil)
		if err != nil {
			return err
		}
		added, before := 0, len(txn.Do)
		for _, b := range some {
			if b.Offset <= committed[b.Partition] {
				continue
			}
			b.Topic, b.LeaderEpoch, b.Committed = t.ID, -1, c.opts.Now().UnixMilli() // the leader epochs belong to the other broker
			key, value := n.bookmarkKey(b.TopicPartition), b.encode()
			txn.If, txn.Do = append(txn.If, unchanged[b.Partition]), append(txn.Do, logstore.Put(key, value))
			if committed[b.Partition] < 0 {
				added += entryBytes + len(key) + len(value)
			}
		}
		if len(txn.Do) == before {
			continue
		}
		if added > 0 {
			if err := c.opts.Store.Memory().AdmitState(added); err != nil {
				return err
			}
		}
		txn.If, txn.Wait = append(txn.If, memberless), logstore.Relaxed
		if _, err := c.opts.Store.Commit(ctx, txn); err != nil {
			return err
		}
	}
	return nil
}
