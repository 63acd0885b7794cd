package delay

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// deletedAtOnce bounds the ranges of a transaction, so that a full disk accepts it.
const deletedAtOnce = 1024

// DeleteNamespace removes the delayed messages of a namespace whose topics are deleted. Each step
// has the condition only, and the error is logstore.ErrConflict if that fails. After an error it
// may be called again.
//
// A scheduler may store the copy of an envelope that it had read before the deletion. So the
// function reads all delayed messages again until it finds none of the namespace.
func DeleteNamespace(ctx context.Context, topics *topic.Catalog, namespace string, only logstore.Condition) error {
	s := topics.Store()
	inbox, exists := publish.FindInbox(s)
	if !exists {
		return nil
	}
	for {
		d := deletion{Scheduler: NewScheduler(Options{Topics: topics}), namespace: namespace, only: only}
		if err := fenceSteps(ctx, s); err != nil {
			return err
		}
		// Envelopes travel from the inbox to ever later buckets, so this order misses none. The
		// scheduler itself drops the records that it has held for a deleted topic.
		err := d.deleteIn(ctx, inbox)
		for b := (bucket{}); err == nil; {
			if b, err = nextBucket(s, b.start+1); err != nil || b.start == never {
				break
			}
			err = d.deleteIn(ctx, b.shard)
		}
		if err != nil || !d.found {
			return err
		}
	}
}

// fenceSteps makes sure that no step which has begun before the call takes effect after it.
func fenceSteps(ctx context.Context, s *logstore.Store) error {
	c, unchanged := readClock(s)
	c.steps++
	_, err := s.Commit(ctx, logstore.Txn{
		If: []logstore.Condition{unchanged}, Do: []logstore.Op{c.put()}, Wait: logstore.Relaxed, MakesRoom: true,
	})
	if errors.Is(err, logstore.ErrConflict) {
		return nil // one step has changed the clock, which fences the others
	}
	return err
}

// deletion is one pass of DeleteNamespace.
type deletion struct {
	*Scheduler
	namespace string
	only      logstore.Condition
	found     bool
}

func (d *deletion) deleteIn(ctx context.Context, sh logstore.Shard) error {
	end, _ := d.store.Next(sh) // a bucket that has been emptied has none
	err := d.awaitReadable(ctx, sh)
	for from := int64(0); err == nil && from < end; {
		chunk, more, unread := d.store.ReadFrom(sh, from, readBytes, &d.buffer)
		if err = cmp.Or(unread, ctx.Err()); err != nil || !more {
			break
		}
		err, from = d.deleteOf(ctx, sh, chunk), chunk.Next
	}
	if errtype.Is[*logstore.UnknownShardError](err) {
		return nil // the envelopes have moved on
	}
	return err
}

// deleteOf deletes the chosen envelopes of a chunk.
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
		d.found = true
		_, err := d.store.Commit(ctx, logstore.Txn{
			If: []logstore.Condition{d.only}, Do: []logstore.Op{logstore.Delete(sh, some...)}, Wait: logstore.Relaxed, MakesRoom: true,
		})
		if err != nil {
			return err
		}
		d.opts.Topics.End(topic.EndDeleted, topic.Dropped, int64(len(some)))
	}
	return nil
}

// chooses reports whether an envelope is to go. A Kafka record names no namespace, so the records
// of all deleted topics go.
func (d *deletion) chooses(envelope record.Record) bool {
	if !publish.IsRecordEnvelope(envelope) {
		e, err := publish.OpenEnvelope(envelope)
		return err == nil && string(e.Namespace) == d.namespace
	}
	id, _, err := publish.ParseTarget(envelope.AppendHeaders(nil)[0])
	if err == nil {
		_, err = d.opts.Topics.FindID(id)
	}
	return errtype.Is[*topic.UnknownIDError](err)
}
