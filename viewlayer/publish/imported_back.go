package publish

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/internal/upgrade"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// The records that a topic gets after its import can flow back to the Kafka that it came from
// (docs/design/kafka-way-back.md). A key beside the partition's import key holds the fields of a
// BackPosition as uvarints, in their order.

// BackPosition says how far a partition has flowed back. Each committed record from Finish up to
// Here is at Kafka, below There. A stored position may lag, because Kafka's log tells the rest.
type BackPosition struct {
	Producer int64 `json:"producer"` // the id at Kafka of all that flows back
	Finish   int64 `json:"finish"`   // where the import has ended, on both sides
	Here     int64 `json:"here"`
	There    int64 `json:"there"`
	Sequence int64 `json:"sequence"` // of the producer's next record
	Equal    int64 `json:"equal"`    // below this offset both sides have the same offsets
	// Foreign counts the offsets that other producers have taken at Kafka, all below ForeignEnd.
	Foreign    int64 `json:"foreign"`
	ForeignEnd int64 `json:"foreign_end"`
	Repeats    int64 `json:"repeats"` // records that Kafka has taken a second time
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

// BackPositionOf returns nil if the partition does not flow back.
func BackPositionOf(s *logstore.Store, t *topic.Topic, partition int) *BackPosition {
	value, _ := s.Get(backKey(t, partition))
	return decodeBack(value)
}

// StoreBackPosition stores a position without waiting for the disk. It ignores one that does not
// continue the stored position, so the first producer id stays, and a late copy sets nothing back.
func StoreBackPosition(ctx context.Context, s *logstore.Store, t *topic.Topic, partition int, p BackPosition) error {
	if obstacle := upgrade.Obstacle(s, revision.WayBack); obstacle != "" {
		return &topic.ImportError{Name: t.Name, Reason: "can flow back once " + obstacle}
	}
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
		Wait: logstore.Relaxed, MakesRoom: true, // a full disk must not stop what leaves it
	})
	if errors.Is(err, logstore.ErrConflict) { // a second copy was faster
		return nil
	}
	return err
}

// ReadCommitted returns about so many bytes of a partition's committed batches, and the offset at
// which to go on. The first batch may begin before from.
func ReadCommitted(s *logstore.Store, sh logstore.Shard, from int64, bytes int) (batches []record.Batch, next int64, err error) {
	r := partition.Reader{PassesBatches: true}
	if _, err := r.Load(s, sh, from, bytes); err != nil {
		return nil, 0, err
	}
	batches, next = r.Batches()
	return batches, next, nil
}

// ReopenImport takes one step towards importing a finished topic again. The first step closes the
// topic to writers. A later step finds that all records have flowed back, and lets the import go on
// at the topic's end. waiting counts the offsets that have not flowed back. If the offsets turn out
// to differ at Kafka, the topic takes writers again, and the error is a *topic.ImportError.
func ReopenImport(ctx context.Context, topics *topic.Catalog, t *topic.Topic) (waiting int64, done bool, err error) {
	s, flowing := topics.Store(), 0
	txn := logstore.Txn{If: []logstore.Condition{t.Unchanged()}, MakesRoom: true}
	var obstacle string
	var unsent int64
	for i, sh := range t.Shards {
		next, err := s.Next(sh) // before the keys, which an import may move on meanwhile
		if err != nil {
			return 0, false, err
		}
		p := BackPositionOf(s, t, i)
		if p == nil {
			if end := ImportedEnd(s, t, i); next > end {
				unsent += next - end
				obstacle = fmt.Sprintf("partition %d has records that must first flow back, by `polylog import kafka -follow -back`", i)
			}
			continue
		}
		if reason := p.whyUnequal(s, sh, next); reason != "" {
			obstacle = fmt.Sprintf("partition %d %s", i, reason)
		}
		flowing, waiting, unsent = flowing+1, waiting+next-p.Equal, unsent+next-p.Here
		txn.If = append(txn.If, logstore.NextIs(sh, next))
		txn.Do = append(txn.Do, logstore.Put(t.ImportKey(i), binary.AppendUvarint(nil, uint64(next))), logstore.Remove(backKey(t, i)))
	}
	if flowing > 0 && flowing < len(t.Shards) {
		obstacle = "it has partitions that do not flow back"
	}
	if t.MayHaveHoles() && !t.Importing {
		obstacle = "it is a queue, or its ack.policy has changed"
	}
	switch {
	case obstacle != "":
		if t.Importing && flowing > 0 {
			if err := topics.EndImport(ctx, t); err != nil {
				return 0, false, err
			}
		}
		if unsent > 0 {
			obstacle += fmt.Sprintf("; do not delete it yet, because %d offsets have not flowed back", unsent)
		}
		return 0, false, &topic.ImportError{Name: t.Name, Reason: "cannot be imported again: " + obstacle}
	case !t.Importing: // writers that are under way still append, so this step is never the last
		return waiting, false, topics.ResumeImport(ctx, t)
	case waiting > 0:
		return waiting, false, nil
	case flowing > 0:
		_, err = s.Commit(ctx, txn)
	}
	return 0, err == nil, err
}

// whyUnequal says why Kafka's partition cannot come to continue the one here, or returns "".
func (p *BackPosition) whyUnequal(s *logstore.Store, sh logstore.Shard, next int64) string {
	switch {
	case partition.Held(s, sh) < next:
		return "has an open transaction"
	case p.Repeats > 0 || p.Foreign > 0 && next > p.Equal:
		return "was written on both sides"
	case p.Here > p.Equal:
		return "has other offsets at Kafka, as after a transaction or compaction"
	}
	return ""
}
