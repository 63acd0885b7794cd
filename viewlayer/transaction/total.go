package transaction

// TotalKey returns the value of publish.Produced.TotalKey for a producer's batches. The key has the
// same form as a sequence's key, with a shard number that no shard has. Every node that keeps
// sequences therefore removes it when the transaction ends, even a node that does not know about
// totals.
func (c *Coordinator) TotalKey(producerID int64) string {
	return membersOf(producerID) + shardMember(sequenceKind, 0)
}
