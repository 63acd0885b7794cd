package topic

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/internal/update"
)

// A queue without an ack policy uses UntilRead while it has a reader mark, and otherwise Delete.
//
// A reader's request stores the mark before it succeeds. Every transaction that deletes a settled
// record is conditional on the version of its topic, so nothing that is settled after the response
// is deleted early, on any node.
//
// The sweep of settled records makes an unused mark stale, and later removes it, unless a request
// has made it fresh again. The mark is thus the lease of a reader that stores nothing else, and no
// clocks are compared (docs/internals/decisions/0360-reader-marks.md).

// readerMark is stored among the notes, because an earlier release ignores notes that it does not
// know. That release sees a queue whose policy has changed to Delete.
type readerMark uint8

const (
	unmarked readerMark = iota
	freshMark
	staleMark
	// topicMark never ages, and makes the queue use Retain. Kafka producers had written to its topic
	// before any declaration, so they expect the retention of a topic.
	topicMark
)

// markWait limits how long a node without a quorum delays a reader's request.
const markWait = time.Second

// HasReaderMark reports whether the queue keeps settled records only because it has a reader.
func (t *Topic) HasReaderMark() bool { return t.notes.Readers != unmarked }

// WasKafkaTopic reports whether the queue retains its records because it has adopted a topic to
// which Kafka producers had written.
func (t *Topic) WasKafkaTopic() bool { return t.notes.Readers == topicMark }

// HasStaleReaderMark reports whether no reader has made a request since AgeReaderMark was called.
func (t *Topic) HasStaleReaderMark() bool { return t.notes.Readers == staleMark }

// WantsReaderMark reports whether a reader's request would store a mark.
func (t *Topic) WantsReaderMark() bool {
	return t.AckPolicy != Retain && t.notes.Readers != freshMark && t.followsReaders()
}

func (t *Topic) followsReaders() bool {
	_, isChosen := t.Config[ConfigAckPolicy]
	return !isChosen && t.IsQueue() && t.Owner == "" && !t.Internal && !t.Undelivered
}

// ChosenPolicy returns the ack policy without the effect of a reader mark. It decides everything
// that AMQP clients can observe, such as when a queue counts as empty or unused.
func (t *Topic) ChosenPolicy() AckPolicy {
	if t.HasReaderMark() && t.MovedTo == "" {
		return Delete
	}
	return t.AckPolicy
}

// HasRetired reports whether the reader is the group that a rollback has replaced with AMQP
// consumers. Its offsets remain, but it counts as a reader again only once it joins or commits.
func (t *Topic) HasRetired(r Reader) bool {
	return r.Kind == ConsumerGroup && t.hasRetired(r.Name)
}

func (t *Topic) hasRetired(group string) bool {
	return group != "" && group == t.notes.Retired && t.followsReaders()
}

// withReaderMark returns a copy of a queue that follows its readers, with another mark.
func (t *Topic) withReaderMark(m readerMark) *Topic {
	if m != unmarked && t.WasKafkaTopic() {
		m = topicMark
	}
	next := *t.Unmoved()
	next.AckPolicy, next.notes.Readers, next.policyChanged = Delete, m, true
	next.configure(t.OwnConfig())
	next.moveTo(t.MovedTo)
	return &next
}

// keepingReaders returns next, with a reader mark if it has just lost its ack policy or ended a
// move. Otherwise its readers would miss the settlements until their next request.
func (c *Catalog) keepingReaders(before, next *Topic) *Topic {
	if !c.IsAutomatic(before) && c.IsAutomatic(next) {
		return next.withReaderMark(freshMark)
	}
	return next
}

// MarksReaders reports whether queues get reader marks.
func (c *Catalog) MarksReaders() bool {
	return c.automatic && c.store.AllHaveRevision(revision.ReaderMarks)
}

// IsAutomatic reports whether the topic is a queue whose ack policy follows its readers.
func (c *Catalog) IsAutomatic(t *Topic) bool {
	return t.AckPolicy != Retain && t.followsReaders() && (t.HasReaderMark() || c.MarksReaders())
}

// KeepsMarks reports whether existing marks stay while their queues have readers. Unlike
// MarksReaders, it stays true while the revision of a member is unknown or pinned.
func (c *Catalog) KeepsMarks() bool { return c.automatic }

// MarkReaders gives a fresh mark to those topics that want one, durably. group names the consumer
// group that reads them, or is "". A group also makes a transient queue permanent. If MarkReaders
// fails, the reader's request must fail with an error that makes the client retry. It usually only
// compares a few fields.
func (c *Catalog) MarkReaders(ctx context.Context, group string, topics ...*Topic) error {
	mustLast := func(t *Topic) bool { return group != "" && t.followsReaders() && t.lacksMarkFor(OnRecords) }
	wants := func(t *Topic) bool { return t.WantsReaderMark() || t.hasRetired(group) || mustLast(t) }
	if !slices.ContainsFunc(topics, wants) || !c.MarksReaders() {
		return nil
	}
	wanting := map[ID]*Topic{}
	var unique []*Topic
	for _, t := range topics {
		if wants(t) && wanting[t.ID] == nil {
			wanting[t.ID], unique = t, append(unique, t)
		}
	}
	for some := range slices.Chunk(unique, marksAtOnce) {
		limited, cancel := context.WithTimeout(ctx, markWait)
		err := update.Run(limited, c.store, update.CallerCaughtUp, func() error {
			var marked []*Topic
			for _, t := range some {
				if t, err := c.Current(t); err == nil && wants(t) {
					next := t.withReaderMark(freshMark)
					if t.hasRetired(group) {
						next.notes.Retired = ""
					}
					if mustLast(t) {
						next.markPermanent()
					}
					marked = append(marked, next)
				}
			}
			return c.storeReaderMarks(limited, marked...)
		})
		cancel()
		if err != nil && !errors.Is(err, logstore.ErrReadOnly) { // a read-only log settles nothing
			return fmt.Errorf("marking the queues that have readers: %w", err)
		}
	}
	return nil
}

// AgeReaderMark makes a fresh mark stale, and removes a stale one. It does nothing if the topic has
// changed.
func (c *Catalog) AgeReaderMark(ctx context.Context, t *Topic) error {
	next := staleMark
	if t.HasStaleReaderMark() {
		next = unmarked
	}
	if err := c.storeReaderMarks(ctx, t.withReaderMark(next)); !errors.Is(err, logstore.ErrConflict) {
		return err
	}
	return nil
}

// storeReaderMarks stores results of withReaderMark, unless their topics have changed since.
func (c *Catalog) storeReaderMarks(ctx context.Context, marked ...*Topic) error {
	if len(marked) == 0 {
		return nil
	}
	txn := logstore.Txn{FreesSpace: true}
	for _, t := range marked {
		txn.If = append(txn.If, t.Unchanged())
		txn.Do = append(txn.Do, logstore.Put(t.key, t.encode(len(t.Shards))))
	}
	_, err := c.store.Commit(ctx, txn)
	for _, t := range marked {
		c.changed(t)
	}
	return err
}
