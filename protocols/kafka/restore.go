package kafka

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/epoch"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// awaitPublishDelay waits until consumers have had time to reconnect after a restore.
func (c *connection) awaitPublishDelay() error {
	if delay := c.server.opts.Quotas.PublishDelay(); delay > 0 {
		return c.pauseReading(delay)
	}
	return nil
}

// catchUpWithResets waits for the resets that other nodes have noted. It blocks the reader, so that
// a request for the earliest offset is noted before a following one for the latest.
func (c *call) catchUpWithResets() {
	if c.server.opts.Groups.MayExpectResets() {
		ctx, cancel := context.WithTimeout(c.conn.ctx, time.Second)
		defer cancel()
		_ = c.server.catchUp(ctx) // the earliest offset is valid without a quorum too
	}
}

// resetOf returns the offset reset that the client may be about to make in a partition.
func (c *call) resetOf(t *topic.Topic, partition int32) group.ExpectedReset {
	if !c.server.opts.Groups.MayExpectResets() {
		return group.ExpectedReset{}
	}
	return c.server.opts.Groups.ExpectedReset(&c.conn.resets, c.clientID, c.conn.host(), group.TopicPartition{Topic: t.ID, Partition: partition})
}

// notePositions records that the client has a valid position in the partitions of a fetch.
func (f *fetch) notePositions() {
	if !f.call.server.opts.Groups.MayExpectResets() {
		return
	}
	for i := range f.results {
		if r := &f.results[i]; r.code == codeNone && !r.ahead {
			f.call.resetOf(r.topic, f.targets[i].partition).NoteFetch()
		}
	}
}

// fencingStreams turns the error for a transaction from before a restore into a fencing error if
// the client is Kafka Streams. No error code suits both kinds of Java producer: Streams replaces a
// fenced producer and shuts down on an abortable error, and other applications do the opposite.
// Streams appends the thread's name to every client ID.
func (c *call) fencingStreams(err error) error {
	if errors.Is(err, transaction.ErrRestored) && strings.Contains(c.clientID, "-StreamThread-") {
		return transaction.ErrFenced
	}
	return err
}

// deferringRestore hides the code of transaction.ErrRestored from the older versions of the
// requests that add offsets. librdkafka renews its producer ID only after that error from another
// request, so it would abort and retry forever. The offsets are not stored, and the commit gets the
// error.
func (c *call) deferringRestore(code, below int16) int16 {
	if code == codeUnknownProducerID && c.version < below {
		return codeNone
	}
	return code
}

// noteReusedOffsets reports that the gap of a recent restore is too small. The client that reveals
// this resets its position, but others can skip records without any error.
func (s *Server) noteReusedOffsets(t *topic.Topic, evidence string) {
	if s.opts.Epochs.Current() > 0 && s.opts.Groups.MayExpectResets() && !t.Importing && !t.Internal {
		s.opts.Topics.NoteIncident(topic.IncidentReusedOffsets, t.Namespace, "", 1, func() string {
			return fmt.Sprintf("a consumer of %q in vhost %q %s", t.Name, t.Namespace, evidence)
		})
	}
}

// gapAt is epoch.GapAt. It spares each fetch the lookup if the log was never restored.
func (s *Server) gapAt(sh logstore.Shard, offset int64) (_ logstore.Range, found bool) {
	if s.opts.Epochs.Current() == 0 {
		return logstore.Range{}, false
	}
	return epoch.GapAt(s.opts.Store, sh, offset)
}

// reportedEnd returns the end offset that clients get, given the offset of the next record. It
// hides a restore's gap until a record follows it, because many tools wait for the record before
// the end.
func (s *Server) reportedEnd(sh logstore.Shard, next int64) int64 {
	gap, found := s.gapAt(sh, next)
	if !found {
		return next
	}
	return gap.From
}

// endFor is like reportedEnd, for one client. Kafka Streams sees the gap in its changelogs, because
// it trusts its local state without a fetch unless the end lies beyond that state. It asks for the
// end with its admin client. The changelogs of its joins are not compacted.
func (s *Server) endFor(clientID string, t *topic.Topic, sh logstore.Shard, next int64) int64 {
	end := s.reportedEnd(sh, next)
	if end < next && isChangelog(t) && (strings.HasSuffix(clientID, "-admin") || restoresStreamsState(clientID)) {
		return next
	}
	return end
}

// checkLostState handles a fetch inside a gap, whose client has read records that a restore has
// lost. Kafka Streams gets the error on which it rebuilds its state. Other consumers might react to
// that error by skipping new records, so the operator is notified instead if they read a table.
func (r *fetchReader) checkLostState(offset int64, res *fetchResult) (code int16) {
	s, t := r.conn.server, res.topic
	gap, found := s.gapAt(res.shard, offset)
	if r.resumesAfterAbortedTail(offset, found && offset == gap.From, res) {
		return codeOffsetOutOfRange
	}
	if !found || offset == gap.From || offset == gap.To {
		return codeNone
	}
	// Adjacent gaps are stored as one. An epoch begins where the earlier gap ended.
	if epochs := s.opts.Epochs.Of(res.shard); epochs.At(offset-1) != epochs.At(offset) {
		return codeNone
	}
	if restoresStreamsState(r.clientID) {
		return codeOffsetOutOfRange
	}
	// A tool that shows the newest records counts back from the end, and can land in the gap too.
	const browsed = 1000
	isTable := t.Compacts() || strings.HasSuffix(r.clientID, "-global-consumer") // the suffix is that of Kafka Streams
	if isTable && gap.To-offset > min(browsed, offset-gap.From) {
		s.opts.Topics.NoteIncident(topic.IncidentLostState, t.Namespace, t.Name, 1, func() string {
			return fmt.Sprintf("%.128q at %s", r.clientID, r.conn.host())
		})
	}
	return codeNone
}

// resumesAfterAbortedTail reports whether Kafka Streams has state from a transaction that was open
// at the backup, and that the restore has aborted. Such state can end exactly where the gap begins.
// A rebuild can pass that offset too, but only after an earlier fetch of the partition.
func (r *fetchReader) resumesAfterAbortedTail(offset int64, beginsGap bool, res *fetchResult) bool {
	c, store := r.conn, r.conn.server.opts.Store
	if c.server.opts.Epochs.Current() == 0 || !isChangelog(res.topic) || !restoresStreamsState(r.clientID) || c.changelogs[res.shard] {
		return false
	}
	// Valid exactly-once state ends before a marker, so any sign of an abort is enough. The checks
	// cover an aborted record's three states: open, aborted and removed.
	if beginsGap && offset > 0 {
		if transaction.Stable(store, res.shard, res.first, offset) < offset || transaction.HasAborted(store, res.shard) {
			return true
		}
		if live, _ := store.NextLive(res.shard, offset-1); live >= offset {
			return true
		}
	}
	if c.changelogs == nil || len(c.changelogs) >= mostPassed {
		c.changelogs = map[logstore.Shard]bool{}
	}
	c.changelogs[res.shard] = true
	return false
}

func isChangelog(t *topic.Topic) bool { return strings.HasSuffix(t.Name, "-changelog") }

// restoresStreamsState reports whether Kafka Streams loads its state stores with this client.
func restoresStreamsState(clientID string) bool {
	return strings.HasSuffix(clientID, "-restore-consumer") &&
		(strings.Contains(clientID, "-StreamThread-") || strings.Contains(clientID, "-StateUpdater-"))
}

// skipCompactedTail returns the end of the next gap if compaction has removed all records between
// an offset and that gap. Otherwise it returns the offset.
func (s *Server) skipCompactedTail(sh logstore.Shard, offset int64) int64 {
	next, _ := s.opts.Store.NextLive(sh, offset) // it fails only if the topic was deleted meanwhile
	if gap, found := s.gapAt(sh, next); found {
		if first, _, _ := s.opts.Store.Bounds(sh); first <= offset { // records lost to retention must stay visible as a gap
			return gap.To
		}
	}
	return offset
}

// offsetsUsed counts the offsets at from <= offset < to that no restore has skipped.
func (s *Server) offsetsUsed(sh logstore.Shard, from, to int64) int {
	if s.opts.Epochs.Current() > 0 {
		to -= epoch.Skipped(s.opts.Store, sh, from, to)
	}
	return int(to - from)
}
