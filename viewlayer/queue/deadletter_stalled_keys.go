package queue

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// In a cluster any node may delete a queue, so a node has a key for each queue whose rejected
// messages stall on it. The key is stalledPrefix, the queue's id, the node's epoch and its name.
const stalledPrefix = "stalled/"

func stalledKey(id topic.ID, o origin) string {
	return ofTopic(stalledPrefix, id) + string(binary.BigEndian.AppendUint64(nil, o.epoch)) + o.node
}

func (v *View) eachStalledKey(visit func(key string, id topic.ID, o origin)) {
	const idSize = len(topic.ID{})
	v.store.Scan(stalledPrefix, func(key string, _ []byte) bool {
		if b := []byte(key[len(stalledPrefix):]); len(b) >= idSize+8 {
			visit(key, topic.ID(b), origin{string(b[idSize+8:]), binary.BigEndian.Uint64(b[idSize:])})
		}
		return true
	})
}

// countStalled returns a lower bound of the queue's rejected messages that stall on any node.
func (v *View) countStalled(id topic.ID) int64 {
	return max(v.stalledRejects.of(id), int64(v.store.Count(ofTopic(stalledPrefix, id))))
}

// storeStalls writes this node's counts to its keys. The sweep repeats it, which repairs the keys
// after a failure or an unknown outcome.
func (v *View) storeStalls(ctx context.Context) error {
	if !v.clustered {
		return nil
	}
	r, own := &v.stalledRejects, origin{v.node, v.epoch}
	if err := r.storing.lock(ctx, v); err != nil {
		return err
	}
	defer r.storing.unlock()
	r.mu.Lock()
	missing := maps.Clone(r.counts)
	r.mu.Unlock()
	var ops []logstore.Op
	v.eachStalledKey(func(key string, id topic.ID, o origin) {
		if o == own && missing[id] > 0 {
			delete(missing, id)
		} else if o == own {
			ops = append(ops, logstore.Remove(key))
		}
	})
	for id := range missing {
		ops = append(ops, logstore.Put(stalledKey(id, own), []byte{1}))
	}
	return v.changeStalledKeys(ctx, ops)
}

// stalls removes the keys of dead epochs, whose rejected messages are requeued by now.
func (r *reaper) stalls(ctx context.Context) error {
	var ops []logstore.Op
	r.v.eachStalledKey(func(key string, id topic.ID, o origin) {
		if !r.dead(o) {
			return
		}
		ops = append(ops, logstore.Remove(key))
		if t, err := r.v.topics.FindID(id); err == nil {
			r.v.log.Warnf("rejected messages of queue '%s' in vhost '%s' are requeued, because node %s stopped before it could dead-letter them",
				t.Name, t.Namespace, o.node)
		}
	})
	return r.v.changeStalledKeys(ctx, ops)
}

func (v *View) changeStalledKeys(ctx context.Context, ops []logstore.Op) error {
	const atOnce = 64 // a full disk accepts only small transactions
	for some := range slices.Chunk(ops, atOnce) {
		if _, err := v.store.Commit(ctx, logstore.Txn{Do: some, Wait: logstore.Relaxed, FreesSpace: true}); err != nil {
			return fmt.Errorf("recording which queues have stalled dead letters: %w", err)
		}
	}
	return nil
}
