package transaction

import (
	"context"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// ending builds the log transaction that commits or aborts the members of a Kafka transaction.
type ending struct {
	*Coordinator
	e      *entry
	next   state
	commit bool

	txn      logstore.Txn
	marker   record.Batch
	holds    []logstore.Hold
	readable bool // all of the transaction's batches can be read

	routed      publish.Routable
	routedParts []written
}

// written is the offset range of a partition that contains a transaction's batches.
type written struct {
	member
	logstore.Range
}

func (c *Coordinator) newEnding(e *entry, next state, commit bool) *ending {
	// An open transaction stops consumers from freeing space, so it must end even on a full disk.
	return &ending{Coordinator: c, e: e, next: next, commit: commit, txn: logstore.Txn{If: e.unchanged(), FreesSpace: true}}
}

// run ends the members durably, and ends the transaction together with the last ones.
func (n *ending) run(ctx context.Context, members []member, last bool, a *publish.Appender) (err error) {
	if n.marker, err = newMarker(n.e.ProducerID, n.next.Epoch, n.commit, n.now()); err != nil {
		return err
	}
	for i := 0; err == nil && i < len(members); i++ {
		err = n.add(ctx, members[i])
	}
	if err == nil && last {
		n.txn.Do = append(n.txn.Do, logstore.Remove(writePrefix+n.e.name))
		err = n.renew(ctx, &n.next)
	}
	if err == nil {
		n.txn.Do = append(n.txn.Do, n.put(n.e, n.next))
		err = n.apply(ctx, a)
	}
	if errtype.Is[*logstore.UnknownShardError](err) {
		return errAgain // a topic was deleted meanwhile
	}
	return err
}

// newMarker returns the control batch that ends a transaction in a partition (KIP-98).
func newMarker(producerID int64, epoch int16, commit bool, nowMillis int64) (record.Batch, error) {
	key, value := make([]byte, 4), make([]byte, 6) // version and type; version and coordinator epoch
	if commit {
		key[3] = 1
	}
	b := record.NewBuilder()
	b.SetProducer(producerID, epoch, -1)
	b.SetTransactional(true)
	b.SetControl(true)
	b.Append(nowMillis, key, value, nil)
	return b.Build()
}

// keepsMarkers reports whether a topic keeps markers and aborted records, as Kafka does. The others
// are queues and streams, where every record that is left counts as a message.
func keepsMarkers(t *topic.Topic) bool { return !t.MayHaveHoles() && t.Arguments == nil }

func (n *ending) add(ctx context.Context, m member) (err error) {
	n.txn.Do = append(n.txn.Do, logstore.Remove(m.key))
	if m.isSequence {
		return nil
	}
	if m.offsetKey != "" {
		n.txn.Do = group.ResolvePending(n.store, n.txn.Do, m.offsetKey, n.commit)
		return nil
	}
	w, id := written{member: m}, n.e.ProducerID
	var open bool
	if w.From, open = partition.OpenSince(n.store, m.shard, id); open {
		n.txn.Do = append(n.txn.Do, partition.Close(m.shard, id))
	}
	if w.To, err = n.store.Next(m.shard); err != nil || m.Topic == nil {
		return nil // the topic was deleted
	}
	if keepsMarkers(m.Topic) && !m.Topic.Importing { // a marker would take the offset of an imported record
		n.txn.Do = partition.AppendMarker(n.store, n.txn.Do, m.shard, n.marker)
	} else {
		n.txn.Do = append(n.txn.Do, logstore.Touch(m.shard))
	}
	if !open {
		return nil
	}
	n.holds = append(n.holds, logstore.Hold{Shard: m.shard, Writer: id, From: w.From})
	switch {
	case !n.commit:
		n.txn.Do = append(n.txn.Do, partition.Abort(m.shard, id, w.Range, n.now()))
		if !keepsMarkers(m.Topic) {
			return n.deleteBatches(ctx, w)
		}
	case m.Topic.IsRouted():
		n.routedParts = append(n.routedParts, w)
		return n.eachBatch(ctx, w, func(b record.Batch) error {
			n.routed.Bytes += publish.RoutingBytes(b)
			return nil
		})
	}
	return nil
}

// eachBatch calls f for the transaction's batches in a partition. An abort gets only their
// headers, so that it does not need the bucket.
func (n *ending) eachBatch(ctx context.Context, w written, f func(record.Batch) error) error {
	if !n.readable {
		if err := n.store.AwaitDurable(ctx); err != nil {
			return err
		}
		n.readable = true
	}
	if !n.commit {
		return partition.EachHeaderOf(ctx, n.store, w.shard, n.e.ProducerID, w.Range, f)
	}
	return partition.EachBatchOf(ctx, n.store, w.shard, n.e.ProducerID, w.Range, f)
}

// deletedAtOnce keeps a deletion small enough for the reserve of a full disk.
const deletedAtOnce = 1024

// deleteBatches deletes an aborted transaction's batches in a partition. The abort is decided and
// the batches are still held, so the deletions need not be part of the final transaction.
func (n *ending) deleteBatches(ctx context.Context, w written) error {
	var ranges []logstore.Range
	flush := func() (err error) {
		if len(ranges) > 0 {
			_, err = n.store.Commit(ctx, logstore.Txn{If: n.txn.If, Do: []logstore.Op{logstore.Delete(w.shard, ranges...)}, Wait: logstore.Relaxed})
			ranges = ranges[:0]
		}
		return err
	}
	err := n.eachBatch(ctx, w, func(b record.Batch) error {
		if ranges = append(ranges, logstore.Range{From: b.BaseOffset(), To: b.LastOffset() + 1}); len(ranges) < deletedAtOnce {
			return nil
		}
		return flush()
	})
	if errtype.Is[*logstore.CorruptError](err) { // readers skip the rest by its aborted range
		n.log.Warnf("cannot delete the aborted records of topic '%s', so message counts still include them: %v", w.Topic.Name, err)
	} else if err != nil {
		return err
	}
	return flush()
}

// apply commits the transaction of the log. On a single node its keys change before it is durable,
// so the batches are held until then. In a cluster a change is visible only once a majority has it.
func (n *ending) apply(ctx context.Context, a *publish.Appender) (err error) {
	if !n.store.IsFollowing() {
		ctx = context.WithoutCancel(ctx)
		release := n.store.Hold(n.holds)
		defer func() {
			if n.store.Failure() == nil {
				release()
			}
		}()
	}
	if len(n.routedParts) == 0 {
		n.txn.Bookkeeping = true
		_, err = n.store.Commit(ctx, n.txn)
		return err
	}
	n.routed.EachIn = func(route func(*topic.Topic, int32, record.Batch) error) error {
		for _, w := range n.routedParts {
			if err := n.eachBatch(ctx, w, func(b record.Batch) error { return route(w.Topic, w.Index, b) }); err != nil {
				return err
			}
		}
		return nil
	}
	return a.CommitRoutable(ctx, n.txn, n.routed)
}
