package group

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// An imported topic has notes on its groups. They are in the log, because any node answers a group,
// and the next importer may be a new process. After the topic's prefix, their keys are:
//
//	awaited/<group>              empty; the group's first offsets have not arrived
//	rewound/<partition>/<group>  the offset from which the group was set back here, as a uvarint

// importNotesMax bounds a topic's notes, because its deletion removes them in one transaction.
const importNotesMax = logstore.MaxOps / 8

var errNotImported = errors.New("its offsets have not been imported yet")

func awaitedKey(group string, t *topic.Topic) string {
	return t.ImportedGroupsPrefix() + "awaited/" + group
}

func rewoundKey(group string, t *topic.Topic, partition int32) string {
	return fmt.Sprintf("%srewound/%d/%s", t.ImportedGroupsPrefix(), partition, group)
}

// mayNote reports whether a topic has room for so many more notes.
func (c *Coordinator) mayNote(t *topic.Topic, n int) bool {
	s := c.opts.Store
	return s.AllHaveRevision(revision.ImportedOffsets) && s.Count(t.ImportedGroupsPrefix())+n <= importNotesMax
}

// ExpectImport announces that a group has offsets in a topic at another broker. It does not wait
// for the disk. The error matches logstore.ErrConflict after a race.
func (c *Coordinator) ExpectImport(ctx context.Context, group string, t *topic.Topic) error {
	if err := (groupName{t.Namespace, group}).check(); err != nil {
		return err
	}
	if !t.Importing || c.awaitsImport(group, t) || !c.mayNote(t, 1) {
		return nil
	}
	_, err := c.opts.Store.Commit(ctx, logstore.Txn{
		If: []logstore.Condition{t.Unchanged()}, Do: []logstore.Op{logstore.Put(awaitedKey(group, t), nil)}, Wait: logstore.Relaxed,
	})
	return err
}

func (c *Coordinator) awaitsImport(group string, t *topic.Topic) bool {
	_, awaits := c.opts.Store.Get(awaitedKey(group, t))
	return awaits
}

// CheckImported returns an *UnavailableError from ExpectImport until the group has any offset in
// the topic. A consumer that was told that it has none would start at the end, and skip the records
// copied so far.
func (c *Coordinator) CheckImported(group string, t *topic.Topic) error {
	if !t.Importing || !c.awaitsImport(group, t) {
		return nil
	}
	offsets, _, err := c.Committed(group, t)
	if err == nil && slices.Max(offsets) < 0 {
		return &UnavailableError{Group: group, Err: errNotImported}
	}
	return err
}

// rewoundFrom returns the offset from which a group was set back in a partition, or 0.
func (c *Coordinator) rewoundFrom(group string, t *topic.Topic, partition int32) int64 {
	raw, _ := c.opts.Store.Get(rewoundKey(group, t, partition))
	offset, _ := binary.Uvarint(raw)
	return int64(offset)
}

// notingRewinds returns the operations that note which of these offsets set a group back in an
// imported topic. A note does no harm if the commit then fails.
func (c *Coordinator) notingRewinds(group string, t *topic.Topic, bookmarks []Bookmark) (ops []logstore.Op) {
	if !t.Importing && !t.WasImported() {
		return nil
	}
	for _, b := range bookmarks {
		before, _, _ := c.Fetch(t.Namespace, group, b.TopicPartition) // the commit replaces a corrupt offset
		if b.Offset < before.Offset && c.rewoundFrom(group, t, b.Partition) < before.Offset && c.mayNote(t, len(ops)+1) {
			ops = append(ops, logstore.Put(rewoundKey(group, t, b.Partition), binary.AppendUvarint(nil, uint64(before.Offset))))
		}
	}
	return ops
}
