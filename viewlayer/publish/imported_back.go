package publish

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Records written to a topic after its import can be copied back to the source Kafka cluster, to
// allow a rollback (docs/internals/kafka-rollback.md). Each partition's progress is stored next to
// its import key, as the fields of BackPosition encoded as uvarints.

// BackPosition is the progress of copying a partition back to Kafka. All committed records from
// Finish up to the local offset Here are in Kafka, below its offset There. The stored position may
// lag, because later progress can be recovered from Kafka's log.
type BackPosition struct {
	Producer int64 `json:"producer"` // the Kafka producer ID used for copying back
	Finish   int64 `json:"finish"`   // the import's end offset, equal on both sides
	Here     int64 `json:"here"`
	There    int64 `json:"there"`
	Sequence int64 `json:"sequence"` // the sequence number of the producer's next record
	Equal    int64 `json:"equal"`    // below this offset both sides have the same offsets
	// Foreign counts the offsets that other producers have written in Kafka, all below ForeignEnd.
	Foreign    int64 `json:"foreign"`
	ForeignEnd int64 `json:"foreign_end"`
	Repeats    int64 `json:"repeats"` // records written to Kafka twice
}

func (p *BackPosition) fields() []*int64 {
	return []*int64{&p.Producer, &p.Finish, &p.Here, &p.There, &p.Sequence, &p.Equal, &p.Foreign, &p.ForeignEnd, &p.Repeats}
}

func backKey(t *topic.Topic, partition int) string { return t.ImportKey(partition) + "b" }

func decodeBack(value []byte) *BackPosition {
	if value == nil {
		return nil
	}
	p := new(BackPosition)
	for _, field := range p.fields() {
		v, n := binary.Uvarint(value)
		*field, value = int64(v), value[max(n, 0):]
	}
	return p
}

// BackPositionOf returns the stored position, or nil if the partition is not copied back to Kafka.
func BackPositionOf(s *logstore.Store, t *topic.Topic, partition int) *BackPosition {
	value, _ := s.Get(backKey(t, partition))
	return decodeBack(value)
}

// BackReaders returns a queue.Readers for the records that an import has yet to copy back.
func BackReaders(topics *topic.Catalog) func([]*topic.Topic, topic.Need) error {
	return func(all []*topic.Topic, need topic.Need) error {
		for _, t := range all {
			if !t.HasWayBack() {
				continue
			}
			for part := range t.Shards {
				from := ImportedEnd(topics.Store(), t, part)
				if p := BackPositionOf(topics.Store(), t, part); p != nil {
					from = p.Here
				}
				need(t, part, from, topic.Reader{Kind: topic.Import, Name: topics.ImportSource(t)})
			}
		}
		return nil
	}
}

// StoreBackPosition stores a position without waiting for the disk. It ignores a position that is
// behind the stored one or has another producer ID, so a slow second copier cannot undo progress.
func StoreBackPosition(ctx context.Context, s *logstore.Store, t *topic.Topic, partition int, p BackPosition) error {
	var value []byte
	for _, field := range p.fields() {
		if *field < 0 {
			return &topic.ImportError{Name: t.Name, Reason: "cannot have a negative position"}
		}
		value = binary.AppendUvarint(value, uint64(*field))
	}
	key := backKey(t, partition)
	before, _ := s.Get(key)
	next, err := s.Next(t.Shards[partition])
	switch old := decodeBack(before); {
	case err != nil:
		return err
	case p.Finish != ImportedEnd(s, t, partition), p.Here > next, p.Equal > p.Here, old == nil && t.Importing:
		return nil
	case old != nil && (p.Producer != old.Producer || p.There < old.There || p.Here < old.Here):
		return nil
	}
	_, err = s.Commit(ctx, logstore.Txn{
		If: []logstore.Condition{t.Unchanged(), logstore.KeyUnchanged(key, before)}, Do: []logstore.Op{logstore.Put(key, value)},
		Wait: logstore.Relaxed, FreesSpace: true, // copying back must continue on a full disk
	})
	if errors.Is(err, logstore.ErrConflict) { // another copier stored its position first
		return nil
	}
	return err
}

// ReadCommitted reads a partition's committed batches, up to roughly the given size, and returns
// them with the next offset to read. The first batch may begin before from.
func ReadCommitted(s *logstore.Store, sh logstore.Shard, from int64, bytes int) (batches []record.Batch, next int64, err error) {
	r := partition.Reader{PassesBatches: true}
	if _, err := r.Load(s, sh, from, bytes); err != nil {
		return nil, 0, err
	}
	batches, next = r.Batches()
	return batches, next, nil
}

// ReopenImport resumes a finished import. Call it until done is true. The first call blocks writes
// to the topic. Once all records have been copied back to Kafka, a later call resumes the import at
// the topic's end. waiting is the number of offsets left to copy back. If the offsets differ from
// Kafka's, it unblocks writes and returns a *topic.ImportError.
func ReopenImport(ctx context.Context, topics *topic.Catalog, t *topic.Topic) (waiting int64, done bool, err error) {
	s, flowing := topics.Store(), 0
	txn := logstore.Txn{If: []logstore.Condition{t.Unchanged()}, FreesSpace: true}
	var blocker string
	var unsent int64
	for i, sh := range t.Shards {
		next, err := s.Next(sh) // read before the keys, which a concurrent import may advance
		if err != nil {
			return 0, false, err
		}
		p := BackPositionOf(s, t, i)
		if p == nil {
			if end := ImportedEnd(s, t, i); next > end {
				unsent += next - end
				blocker = fmt.Sprintf("partition %d has records that must first flow back, by `polylog import kafka -follow -back`", i)
			}
			continue
		}
		if reason := p.offsetMismatch(s, sh, next); reason != "" {
			blocker = fmt.Sprintf("partition %d %s", i, reason)
		}
		flowing, waiting, unsent = flowing+1, waiting+next-p.Equal, unsent+next-p.Here
		txn.If = append(txn.If, logstore.NextIs(sh, next))
		txn.Do = append(txn.Do, logstore.Put(t.ImportKey(i), binary.AppendUvarint(nil, uint64(next))), logstore.Remove(backKey(t, i)))
	}
	if flowing > 0 && flowing < len(t.Shards) {
		blocker = "it has partitions that do not flow back"
	}
	if t.MayHaveHoles() && !t.Importing {
		blocker = "it is a queue, or its ack.policy has changed"
	}
	switch {
	case blocker != "":
		if t.Importing && flowing > 0 {
			if err := topics.EndImport(ctx, t); err != nil {
				return 0, false, err
			}
		}
		if unsent > 0 {
			blocker += fmt.Sprintf("; do not delete it yet, because %d offsets have not flowed back", unsent)
		}
		return 0, false, &topic.ImportError{Name: t.Name, Reason: "cannot be imported again: " + blocker}
	case !t.Importing: // writes in flight may still append, so another call is needed
		return waiting, false, topics.ResumeImport(ctx, t)
	case waiting > 0:
		return waiting, false, nil
	case flowing > 0:
		_, err = s.Commit(ctx, txn)
	}
	return 0, err == nil, err
}

// offsetMismatch returns why the partition's offsets cannot match Kafka's, or "" if they can.
func (p *BackPosition) offsetMismatch(s *logstore.Store, sh logstore.Shard, next int64) string {
	switch {
	case partition.Held(s, sh) < next:
		return "has an open transaction"
	case p.Repeats > 0 || p.Foreign > 0 && next > p.Equal:
		return "was written on both sides"
	case p.Here > p.Equal:
		return "has other offsets at Kafka, for example because of a transaction or compaction"
	}
	return ""
}
