package group

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// An imported topic has a note for each imported group. It is empty until the group's first offsets
// arrive, and then has a digest of the last ones. The note is in the log, because any node answers
// the group, and the next importer may be a new process.

// importsPerTxn keeps a transaction of Import below the log's limit on conditions.
const importsPerTxn = 1024

// importNotesMax bounds a topic's notes, because its deletion removes them in one transaction.
const importNotesMax = logstore.MaxOps / 8

// ErrRewound means that Import has kept offsets that were lowered here since the same import.
var ErrRewound = errors.New("the group was rewound here")

var errNotImported = errors.New("its offsets have not been imported yet")

func importNoteKey(group string, t *topic.Topic) string { return t.ImportedGroupsPrefix() + group }

func (c *Coordinator) mayAddImportNote(t *topic.Topic) bool {
	s := c.opts.Store
	return s.AllHaveRevision(revision.ImportedOffsets) && s.Count(t.ImportedGroupsPrefix()) < importNotesMax
}

// ExpectImport announces that a group has offsets in a topic at another broker. It does not wait
// for the disk. The error matches logstore.ErrConflict after a race.
func (c *Coordinator) ExpectImport(ctx context.Context, group string, t *topic.Topic) error {
	if err := (groupName{t.Namespace, group}).check(); err != nil {
		return err
	}
	key := importNoteKey(group, t)
	if _, isNoted := c.opts.Store.Get(key); isNoted || !c.mayAddImportNote(t) {
		return nil
	}
	_, err := c.opts.Store.Commit(ctx, logstore.Txn{
		If: []logstore.Condition{t.Unchanged(), logstore.KeyAbsent(key)}, Do: []logstore.Op{logstore.Put(key, nil)}, Wait: logstore.Relaxed,
	})
	return err
}

// CheckImported returns an *UnavailableError between ExpectImport and Import. A consumer that was
// told that it has no offset would start at the end, and skip the records copied so far.
func (c *Coordinator) CheckImported(group string, t *topic.Topic) error {
	if t.Importing {
		if note, isNoted := c.opts.Store.Get(importNoteKey(group, t)); isNoted && len(note) == 0 {
			return &UnavailableError{Group: group, Err: errNotImported}
		}
	}
	return nil
}

// Import stores the offsets that a group has committed at another broker, on any node, and does not
// wait for the disk. It lowers no offset, because the group may have read further here. If the
// offsets are those of the last call, it raises none either, and may return ErrRewound.
//
// If the group has members, the error is a *NonEmptyGroupError, unless they wait for these offsets.
// It matches logstore.ErrConflict after a race.
func (c *Coordinator) Import(ctx context.Context, group string, t *topic.Topic, bookmarks []Bookmark) error {
	if err := c.opts.Topics.MarkReaders(ctx, group, t); err != nil {
		return err
	}
	n, key, digest := groupName{t.Namespace, group}, importNoteKey(group, t), digestOf(bookmarks)
	note, isNoted := c.opts.Store.Get(key)
	isAwaited, isRepeat := isNoted && len(note) == 0, bytes.Equal(note, digest)
	var rewound error
	left := len(bookmarks)
	for some := range slices.Chunk(bookmarks, importsPerTxn) {
		membership, err := c.Memberless(t.Namespace, group)
		_, hasMembers := errors.AsType[*NonEmptyGroupError](err)
		if err != nil && !(hasMembers && isAwaited) {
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
			switch at := committed[b.Partition]; {
			case b.Offset <= at, at >= 0 && hasMembers:
				continue
			case at >= 0 && isRepeat:
				rewound = ErrRewound
				continue
			}
			b.Topic, b.LeaderEpoch, b.Committed = t.ID, -1, c.opts.Now().UnixMilli() // the leader epochs belong to the other broker
			key, value := n.bookmarkKey(b.TopicPartition), b.encode()
			txn.If, txn.Do = append(txn.If, unchanged[b.Partition]), append(txn.Do, logstore.Put(key, value))
			if committed[b.Partition] < 0 {
				added += entryBytes + len(key) + len(value)
			}
		}
		if left -= len(some); left == 0 && !isRepeat && (isNoted || c.mayAddImportNote(t)) {
			txn.If, txn.Do = append(txn.If, t.Unchanged()), append(txn.Do, logstore.Put(key, digest))
		}
		if len(txn.Do) == before {
			continue
		}
		if added > 0 {
			if err := c.opts.Store.Memory().AdmitState(added); err != nil {
				return err
			}
		}
		txn.If, txn.Wait = append(txn.If, membership), logstore.Relaxed
		if _, err := c.opts.Store.Commit(ctx, txn); err != nil {
			return err
		}
	}
	return rewound
}

func digestOf(bookmarks []Bookmark) []byte {
	h := sha256.New()
	for _, b := range bookmarks {
		fmt.Fprintln(h, b.Partition, b.Offset)
	}
	return h.Sum(nil)
}
