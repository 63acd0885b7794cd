package group

import (
	"context"
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// An import keeps its notes on groups in the log, because any node answers a group, and the next
// importer may be a new process. Until the import ends, a group that waits for its first offsets in
// a topic has a key. The value is empty, or one byte while only some of the offsets are stored.
// The other notes are part of the committed offset.

// awaitedMax bounds a topic's keys, because one transaction removes them.
const awaitedMax = logstore.MaxOps / 8

var errNotImported = errors.New("its offsets have not been imported yet")

func awaitedKey(group string, t *topic.Topic) string { return t.AwaitedGroupsPrefix() + group }

// ExpectImport announces that a group has offsets in a topic at another broker. It does not wait
// for the disk. The error matches logstore.ErrConflict after a race.
func (c *Coordinator) ExpectImport(ctx context.Context, group string, t *topic.Topic) error {
	if err := (groupName{t.Namespace, group}).check(); err != nil {
		return err
	}
	s := c.opts.Store
	if !t.Importing || c.awaitsImport(group, t) || !s.AllHaveRevision(revision.ImportedOffsets) || s.Count(t.AwaitedGroupsPrefix()) >= awaitedMax {
		return nil
	}
	_, err := s.Commit(ctx, logstore.Txn{
		If: []logstore.Condition{t.Unchanged()}, Do: []logstore.Op{logstore.Put(awaitedKey(group, t), nil)}, Wait: logstore.Relaxed,
	})
	return err
}

func (c *Coordinator) awaitsImport(group string, t *topic.Topic) bool {
	_, awaits := c.opts.Store.Get(awaitedKey(group, t))
	return awaits
}

// CheckImported returns an *UnavailableError from ExpectImport until the group has offsets in the
// topic. A consumer that was told that it has none would start at the end, and skip the records
// copied so far.
func (c *Coordinator) CheckImported(group string, t *topic.Topic) error {
	if !t.Importing || !c.awaitsImport(group, t) {
		return nil
	}
	offsets, _, err := c.Committed(group, t)
	if err != nil {
		return err
	}
	// Import marks the key together with the first offsets, so the key is read after them.
	if partial, _ := c.opts.Store.Get(awaitedKey(group, t)); slices.Max(offsets) < 0 || len(partial) > 0 && slices.Min(offsets) < 0 {
		return &UnavailableError{Group: group, Err: errNotImported}
	}
	return nil
}

// replacing returns the value with which b replaces the committed offset under key, and whether
// that key exists. It sets Began and RewoundFrom, and looks up the topic only when one is new.
func (c *Coordinator) replacing(key string, b Bookmark) (value []byte, exists bool) {
	raw, exists := c.opts.Store.Get(key)
	old := Bookmark{Offset: -1}
	if exists {
		old, _ = decodeBookmark(key, b.TopicPartition, raw) // the commit replaces a corrupt offset
	}
	b.Began, b.RewoundFrom = min(old.Began, b.Offset), 0
	if old.Offset < 0 {
		b.Began = b.Offset
	}
	if from := max(old.Offset, old.RewoundFrom); b.Offset < from {
		b.RewoundFrom = from
	}
	if max(b.Began, b.RewoundFrom) > 0 && max(old.Began, old.RewoundFrom) <= 0 && !c.takesNotes(b.Topic) {
		b.Began, b.RewoundFrom = 0, 0
	}
	return b.encode(), exists
}

// takesNotes includes finished topics, because a later import still copies their groups' offsets.
func (c *Coordinator) takesNotes(id topic.ID) bool {
	t, err := c.opts.Topics.FindID(id)
	return err == nil && (t.Importing || t.WasImported()) && c.opts.Store.AllHaveRevision(revision.ImportedOffsets)
}
