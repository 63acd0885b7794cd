package transaction

import (
	"context"
	"encoding/binary"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/producer"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Relocation describes a batch whose records are moved to other partitions because of their
// priorities. The moved records have no sequence number, so the transaction keeps that of the first
// such batch.
type Relocation struct {
	Named    logstore.Shard
	Sequence int32 // the first record's sequence number
	Topic    *topic.Topic
	To       []int32 // the partitions that get records
}

// WriteRelocated is like Write, for the partitions that get the moved records. The producer cannot
// announce those partitions.
func (c *Coordinator) WriteRelocated(ctx context.Context, txn *logstore.Txn, p Producer, r Relocation) error {
	for _, index := range r.To {
		if err := c.Write(ctx, txn, p, Partition{r.Topic, index}, Implicit); err != nil {
			return err
		}
	}
	return c.join(ctx, txn, p, func(w *write) error {
		w.addMember(shardMember(sequenceKind, r.Named), binary.BigEndian.AppendUint32(nil, uint32(r.Sequence)))
		return nil
	})
}

// HasRelocated reports whether a batch that was stored belongs to its producer's open transaction,
// and not to an earlier one.
func (c *Coordinator) HasRelocated(producerID int64, r Relocation) bool {
	first, _ := c.store.Get(membersOf(producerID) + shardMember(sequenceKind, r.Named))
	return len(first) == 4 && !producer.SequenceAfter(int32(binary.BigEndian.Uint32(first)), r.Sequence)
}
