package queue

import (
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/cutover"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Growing returns a transaction that commits offset 0 in new partitions for the groups that read a
// queue or an until-read topic. Without an offset, a member that starts at the latest one would
// skip the messages that arrive before it notices the partitions. The event topics of a cutover
// count as queues. Other topics grow as they do in Kafka.
func (v *View) Growing(t *topic.Topic, partitions int) (txn logstore.Txn, err error) {
	replacesQueue := cutover.AnyQueueOf(v.store, t.ID) != ""
	if replacesQueue {
		if err := v.checkCutoverGrowth(t, partitions); err != nil {
			return txn, err
		}
	}
	if groups := v.moves.groups; groups != nil && (t.IsQueue() || replacesQueue || t.Unmoved().AckPolicy == topic.UntilRead) {
		txn, err = groups.Extending(t, partitions)
	}
	if err != nil || t.MovedTo == "" || v.moves.groups == nil {
		return txn, err
	}
	moved, err := v.moves.groups.Committing(t.MovedTo, t, len(t.Shards), make([]int64, partitions-len(t.Shards)))
	txn.If, txn.Do = append(txn.If, moved.If...), append(txn.Do, moved.Do...)
	return txn, err
}
