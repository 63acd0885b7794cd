package group

import (
	"encoding/binary"

	"github.com/polylog-broker/polylog/logstore"
)

// An offset that is committed within a Kafka transaction waits under a key of its own, and replaces
// the group's committed offset when that transaction commits.

const (
	pendingPrefix   = "g/t/"
	producerIDBytes = 8
)

// Transaction is a producer's open transaction. Package transaction implements it.
type Transaction interface {
	ProducerID() int64
	// Join records in a log transaction that the pending offsets under these keys belong to the
	// producer's transaction. It is called again after a conflict.
	Join(txn *logstore.Txn, keys []string) error
}

// Bounded is a Transaction that limits the bytes of its offsets, so that its commit can hold them.
type Bounded interface {
	// Announce is called for each pending offset of a request before the first Join.
	Announce(key string, valueBytes int)
}

func pendingKey(bookmarkKey string, producerID int64) string {
	return string(binary.BigEndian.AppendUint64([]byte(pendingPrefix+bookmarkKey[len(bookmarkPrefix):]), uint64(producerID)))
}

// ResolvePending appends the operations that commit or discard the pending offset under a key.
func ResolvePending(s *logstore.Store, ops []logstore.Op, key string, commit bool) []logstore.Op {
	if value, pending := s.Get(key); pending && commit {
		ops = append(ops, logstore.Put(bookmarkPrefix+key[len(pendingPrefix):len(key)-producerIDBytes], value))
	}
	return append(ops, logstore.Remove(key))
}

// Pending returns the partitions for which an open transaction may commit an offset of the group.
// For any other partition, a committed offset that is read after the call is stable.
func (c *Coordinator) Pending(namespace, group string) map[TopicPartition]bool {
	prefix, pending := groupName{namespace, group}.key(pendingPrefix), map[TopicPartition]bool{}
	c.opts.Store.Scan(prefix, func(key string, _ []byte) bool {
		if p, ok := parsePartition(key[len(prefix):max(len(key)-producerIDBytes, len(prefix))]); ok {
			pending[p] = true
		}
		return true
	})
	return pending
}

// checkPending is checkCommit for a transaction. Older clients name no member, and a rebalance
// does not matter, because the next owner of a partition waits for the transaction's end.
func (g *classic) checkPending(r *CommitRequest) error {
	if r.Generation < 0 && r.MemberID == "" && r.InstanceID == "" {
		return nil
	}
	_, err := g.checkGeneration(r.MemberID, r.InstanceID, r.Generation)
	return err
}
