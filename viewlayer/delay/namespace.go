package delay

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// deletedAtOnce bounds the ranges of a transaction, so that a full disk accepts it.
const deletedAtOnce = 1024

// DeleteNamespace removes the delayed messages of a namespace whose topics are deleted. Each step
// is conditional on the argument "only", and the error is logstore.ErrConflict if that fails. After
// an error it may be called again.
func DeleteNamespace(ctx context.Context, topics *topic.Catalog, namespace string, only logstore.Condition) error {
	// Delayed Kafka records do not store their namespace, so this removes those of every deleted
	// topic.
	_, err := deleteAll(ctx, topics, topic.EndDeleted, func(envelope record.Record) bool {
		if publish.IsRecordEnvelope(envelope) {
			return isOrphan(topics, envelope)
		}
		e, err := publish.OpenEnvelope(envelope)
		return err == nil && string(e.Namespace) == namespace
	}, only)
	return err
}

// PurgeExchange removes the delayed messages of a deleted exchange, and returns their number. The
// error is logstore.ErrConflict if the exchange exists, or is declared meanwhile.
func PurgeExchange(ctx context.Context, topics *topic.Catalog, router *exchange.Router, namespace, name string) (int64, error) {
	deleted, err := router.RequireDeleted(ctx, namespace, name)
	if err != nil {
		return 0, err
	}
	return deleteAll(ctx, topics, topic.EndPurged, func(envelope record.Record) bool {
		if publish.IsRecordEnvelope(envelope) {
			return false
		}
		e, err := publish.OpenEnvelope(envelope)
		return err == nil && string(e.Namespace) == namespace && string(e.Exchange) == name
	}, deleted)
}

// isOrphan reports whether an envelope has a Kafka record for a deleted topic.
func isOrphan(topics *topic.Catalog, envelope record.Record) bool {
	if !publish.IsRecordEnvelope(envelope) {
		return false
	}
	id, _, err := publish.ParseTarget(envelope.AppendHeaders(nil)[0])
	if err == nil {
		_, err = topics.FindID(id)
	}
	return errtype.Is[*topic.UnknownIDError](err)
}

// deleteAll removes the selected envelopes. No publisher may still be adding such envelopes.
//
// A scheduler may store the copy of an envelope that it had read before the deletion. So the
// function reads all delayed messages again until it finds none.
func deleteAll(ctx context.Context, topics *topic.Catalog, why topic.Reason, chooses func(record.Record) bool, only ...logstore.Condition) (n int64, err error) {
	s := topics.Store()
	inbox, exists := publish.FindInbox(s)
	if !exists {
		return 0, nil
	}
	for {
		d := deletion{Scheduler: NewScheduler(Options{Topics: topics}), chooses: chooses, why: why, only: only}
		if err := fenceSteps(ctx, s); err != nil {
			return n, err
		}
		// Envelopes only move from the inbox to later buckets, so this order misses none. The scheduler
		// itself drops the records that it has held for a deleted topic.
		err := d.deleteIn(ctx, inbox)
		for b := (bucket{}); err == nil; {
			if b, err = nextBucket(s, b.start+1); err != nil || b.start == never {
				break
			}
			err = d.deleteIn(ctx, b.shard)
		}
		n += d.deleted
		if err != nil || d.deleted == 0 {
			return n, err
		}
	}
}

// fenceSteps ensures that no step that began before the call takes effect after it.
func fenceSteps(ctx context.Context, s *logstore.Store) error {
	c, unchanged := readClock(s)
	c.steps++
	_, err := s.Commit(ctx, logstore.Txn{
		If: []logstore.Condition{unchanged}, Do: []logstore.Op{c.put()}, Wait: logstore.Relaxed, FreesSpace: true,
	})
	if errors.Is(err, logstore.ErrConflict) {
		return nil // a step has changed the clock key, which makes all earlier steps conflict
	}
	return err
}

// deletion is one pass of deleteAll.
type deletion struct {
	*Scheduler
	chooses func(envelope record.Record) bool
	why     topic.Reason
	only    []logstore.Condition
	deleted int64
}

func (d *deletion) deleteIn(ctx context.Context, sh logstore.Shard) error {
	end, _ := d.store.Next(sh) // an emptied bucket has no offsets
	err := d.awaitReadable(ctx, sh)
	for from := int64(0); err == nil && from < end; {
		chunk, more, unread := d.store.ReadFrom(sh, from, readBytes, &d.buffer)
		if err = cmp.Or(unread, ctx.Err()); err != nil || !more {
			break
		}
		err, from = d.deleteOf(ctx, sh, chunk), chunk.Next
	}
	if errtype.Is[*logstore.UnknownShardError](err) {
		return nil // the envelopes were moved to another shard
	}
	return err
}

func (d *deletion) deleteOf(ctx context.Context, sh logstore.Shard, chunk logstore.Chunk) error {
	var chosen []logstore.Range
	for _, batch := range chunk.Batches {
		it := batch.Iter(nil)
		for it.Next() {
			if d.chooses(it.Record()) {
				chosen = append(chosen, logstore.Range{From: it.Offset(), To: it.Offset() + 1})
			}
		}
		if it.Err() != nil {
			return it.Err()
		}
	}
	for some := range slices.Chunk(chosen, deletedAtOnce) {
		_, err := d.store.Commit(ctx, logstore.Txn{
			If: d.only, Do: []logstore.Op{logstore.Delete(sh, some...)}, Wait: logstore.Relaxed, FreesSpace: true,
		})
		if err != nil {
			return err
		}
		d.deleted += int64(len(some))
		d.opts.Topics.End(d.why, topic.Dropped, int64(len(some)))
	}
	return nil
}
