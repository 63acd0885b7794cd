package queue

import (
	"cmp"
	"context"
	"encoding/binary"
	"strings"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A requeued message's record is not rewritten, so annotations from its consumer are stored in a
// key and added at each delivery. Settling the message deletes the key. The Expirer deletes the
// keys of messages that were removed in other ways. A message requeued at the tail carries its
// annotations in the new record instead (message.Moved).

const (
	annotatedPrefix = "annotated/"
	// AnnotationsMax bounds the bytes of a requeued message's annotations, which every node holds in
	// memory. message.Annotate decides which ones to drop above this limit.
	AnnotationsMax = 8 << 10
	// annotatedAtOnce bounds the keys that one transaction changes.
	annotatedAtOnce = 512
)

func annotatedKey(id topic.ID, at Position) string {
	b := binary.BigEndian.AppendUint32([]byte(ofTopic(annotatedPrefix, id)), uint32(at.Partition))
	return string(binary.BigEndian.AppendUint64(b, uint64(at.Offset)))
}

// annotationsAt returns nil for a message without annotations.
func (q *Queue) annotationsAt(at Position) *message.Table {
	if raw, ok := q.v.store.Get(annotatedKey(q.t.ID, at)); ok {
		if t, _, err := message.ParseTable(raw); err == nil {
			return &t
		}
	}
	return nil
}

// annotationsOf returns the annotations in a message's record and in its key, or nil.
func (q *Queue) annotationsOf(rec record.Record, at Position) *message.Table {
	later := q.annotationsAt(at)
	moved, _ := message.MovedOf(rec)
	if moved.Annotations == "" {
		return later
	}
	carried, _, err := message.ParseTable([]byte(moved.Annotations))
	if err != nil {
		return later
	}
	return withAnnotations(&carried, *cmp.Or(later, &message.Table{}))
}

// withAnnotations adds to the earlier annotations of a message, which may be nil. It returns nil
// if there are none.
func withAnnotations(earlier *message.Table, added message.Table) *message.Table {
	all, err := message.Annotate(earlier, added, AnnotationsMax)
	if err != nil || all.IsEmpty() {
		return nil
	}
	return &all
}

// Origin adds this delivery's fields to o: its position, its delivery counts if the queue shows
// them, and the annotations from earlier requeues.
func (d *Delivery) Origin(o message.Origin) message.Origin {
	t := d.Queue.Topic()
	o.Partition, o.Offset, o.Profile, o.ContentType = d.Partition, d.Offset, t.HeaderProfile(), t.ContentType()
	o.Partitioned = o.Streamed && len(t.Shards) > 1 // the topic may have grown
	if d.Acquired == 0 {
		return o
	}
	if d.Queue.ShowsCounters() {
		o.Acquired, o.Failed = d.Acquired, d.Failed
	}
	o.Annotations = d.Queue.annotationsOf(d.Record, Position{int(d.Partition), d.Offset})
	return o
}

// annotate plans to store the annotations of a message that is requeued in place. If memory is
// short, the new annotations are dropped.
func (h *Holder) annotate(q *Queue, at Position, added message.Table) {
	if added.IsEmpty() {
		return
	}
	all := withAnnotations(q.annotationsAt(at), added)
	key := annotatedKey(q.t.ID, at)
	if all != nil && h.v.store.Memory().AdmitState(2*(len(key)+len(all.Bytes()))) == nil {
		h.annotating = append(h.annotating, logstore.Put(key, all.Bytes()))
	}
}

// forgetAnnotations plans to delete the annotation keys of the given messages of a claim.
func (h *Holder) forgetAnnotations(c *claim, indexes ...int32) {
	for _, i := range indexes {
		if m := &c.held[i]; m.acquired > 0 && len(h.annotating) < annotatedAtOnce {
			if at := (Position{c.part, m.offset}); c.q.annotationsAt(at) != nil {
				h.annotating = append(h.annotating, logstore.Remove(annotatedKey(c.q.t.ID, at)))
			}
		}
	}
}

// removeStrayAnnotations checks the next batch of annotation keys, and removes those whose messages
// are deleted.
func (e *Expirer) removeStrayAnnotations(ctx context.Context) error {
	var ops []logstore.Op
	for range annotatedAtOnce {
		key, _, _ := e.v.store.Seek(max(e.annotated, annotatedPrefix))
		if !strings.HasPrefix(key, annotatedPrefix) {
			e.annotated = ""
			break
		}
		e.annotated = key + "\x00"
		if e.v.isStray([]byte(key[len(annotatedPrefix):])) {
			ops = append(ops, logstore.Remove(key))
		}
	}
	if len(ops) == 0 {
		return nil
	}
	_, err := e.v.store.Commit(ctx, logstore.Txn{Do: ops, Wait: logstore.Relaxed, FreesSpace: true})
	return err
}

// isStray reports whether an annotation key's message is deleted. name is the key without its
// prefix.
func (v *View) isStray(name []byte) bool {
	const idSize = len(topic.ID{})
	if len(name) != idSize+4+8 {
		return false
	}
	t, err := v.topics.FindID(topic.ID(name))
	if err != nil {
		return errtype.Is[*topic.UnknownIDError](err)
	}
	sh, _ := t.Partition(int32(binary.BigEndian.Uint32(name[idSize:])))
	offset := int64(binary.BigEndian.Uint64(name[idSize+4:]))
	live, err := v.store.LiveBetween(sh, offset, offset+1)
	return err == nil && live == 0
}
