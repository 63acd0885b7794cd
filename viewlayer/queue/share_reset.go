package queue

import (
	"context"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// ShareGroups gives ResetShare access to share groups. *group.Coordinator implements it.
type ShareGroups interface {
	// ShareBeginning returns a group's initial offsets in t, according to the group's settings.
	ShareBeginning(ctx context.Context, group string, t *topic.Topic) ([]int64, error)
	// ChangeShareGroup commits a transaction if the group has no members.
	ChangeShareGroup(ctx context.Context, namespace, group string, change func() (logstore.Txn, error)) error
}

// ResetShare makes a group without members read t again from the given offsets, by partition,
// durably. The other partitions keep their state. If the group has not read t yet, they begin where
// its settings say.
func (v *View) ResetShare(ctx context.Context, groups ShareGroups, t *topic.Topic, group string, starts map[int]int64) error {
	return v.shares.reset(ctx, groups, t, group, starts)
}

func (s *shares) reset(ctx context.Context, groups ShareGroups, t *topic.Topic, group string, starts map[int]int64) error {
	if err := canShare(t, group); err != nil {
		return err
	}
	if err := s.v.topics.MarkReaders(ctx, "", t); err != nil {
		return err
	}
	var c carry
	return c.commit(ctx, s.v, func(ctx context.Context) error {
		return groups.ChangeShareGroup(ctx, t.Namespace, group, func() (logstore.Txn, error) {
			return s.planReset(ctx, groups.ShareBeginning, t, group, starts, &c)
		})
	})
}

type shareBeginning func(ctx context.Context, group string, t *topic.Topic) ([]int64, error)

// planReset returns the transaction that replaces a group's share.
func (s *shares) planReset(ctx context.Context, beginning shareBeginning, t *topic.Topic, group string, starts map[int]int64, c *carry) (txn logstore.Txn, err error) {
	if t, err = s.v.topics.FindID(t.ID); err != nil {
		return txn, err
	}
	key := shareKey(t.ID, group)
	old, _ := s.v.store.Get(key)
	parts, began, err := s.progressBeforeReset(ctx, beginning, t, group)
	if err != nil {
		return txn, err
	}
	cursors := make([]int64, len(t.Shards))
	for part, sh := range t.Shards {
		if start, given := starts[part]; given {
			_, end, err := s.v.store.Bounds(sh)
			if err != nil {
				return txn, err
			}
			parts[part] = progress{cursor: min(max(start, 0), end)}
		}
		cursors[part] = parts[part].cursor
		if began != nil {
			began[part] = min(began[part], cursors[part])
		}
	}
	share, txn, err := s.create(t, group, cursors, began)
	if err != nil {
		return txn, err
	}
	txn.If = append(txn.If, logstore.KeyUnchanged(key, old), t.Unchanged())
	txn.FreesSpace = true // the requeue records replace those of the old share
	err = c.plan(s.v, share, parts[:len(cursors)], &txn)
	return txn, err
}

func (s *shares) progressBeforeReset(ctx context.Context, beginning shareBeginning, t *topic.Topic, group string) (parts []progress, began []int64, err error) {
	share, err := s.at(shareKey(t.ID, group))
	if errtype.Is[*topic.UnknownIDError](err) {
		began, err = beginning(ctx, group, t)
		for _, offset := range began {
			parts = append(parts, progress{cursor: offset})
		}
		return parts, began, err
	}
	if err == nil {
		began, err = s.beginningOf(share)
	}
	if err == nil {
		parts, err = s.progressOf(ctx, share)
	}
	return parts, began, err
}
