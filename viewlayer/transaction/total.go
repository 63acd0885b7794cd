package transaction

import "github.com/polylog-broker/polylog/logstore/revision"

// TotalKey returns the value of publish.Produced.TotalKey for a producer's batches. The key has the
// form of a sequence's, with the number that no shard has. So every node that keeps sequences
// removes it when the transaction ends, even one that knows no totals.
func (c *Coordinator) TotalKey(producerID int64) string {
	if !c.store.AllHaveRevision(revision.RelocatedSequences) {
		return ""
	}
	return membersOf(producerID) + shardMember(sequenceKind, 0)
}
