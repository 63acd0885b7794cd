package queue

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A client does not repeat a successful declaration while its node runs. A transient queue is
// therefore deleted only with the last node on which it was declared. A key lists the nodes after
// the first, each with the last epoch in which it declared the queue.
//
//	value: origins (length uvarint each)

func mayBeRedeclared(t *topic.Topic) bool { return !t.Durable && t.Owner == "" }

// redeclarers returns a queue's redeclaring nodes, and the condition that none is added.
func (v *View) redeclarers(id topic.ID) (all []origin, unchanged logstore.Condition, err error) {
	key := ofTopic(redeclaredPrefix, id)
	raw, _ := v.store.Get(key)
	for rest := raw; len(rest) > 0; {
		length, n := binary.Uvarint(rest)
		if n <= 0 || length > uint64(len(rest)-n) {
			return nil, unchanged, fmt.Errorf("the value %x is not a list of nodes", raw)
		}
		o, err := parseOrigin(rest[n:][:length])
		if err != nil {
			return nil, unchanged, err
		}
		all, rest = append(all, o), rest[n:][length:]
	}
	return all, logstore.KeyUnchanged(key, raw), nil
}

// noteRedeclared makes a transient queue last as long as this node's epoch. It returns a conflict
// if the queue was deleted meanwhile, or declared on yet another node.
func (v *View) noteRedeclared(ctx context.Context, t *topic.Topic) error {
	if !v.clustered || !mayBeRedeclared(t) || !isBound(t) {
		return nil
	}
	self, boundKey := origin{v.node, v.epoch}, ofTopic(boundPrefix, t.ID)
	first, isKnown := v.store.Get(boundKey)
	if !isKnown {
		if _, err := v.topics.Current(t); isUnknown(err) {
			return logstore.ErrConflict
		}
		return nil // an earlier release stored no node for the queue
	}
	others, unchanged, err := v.redeclarers(t.ID)
	if err != nil || slices.Equal(first, self.value()) || slices.Contains(others, self) {
		return err
	}
	var list []byte
	for _, o := range append(slices.DeleteFunc(others, func(o origin) bool { return o.node == v.node }), self) {
		value := o.value()
		list = append(binary.AppendUvarint(list, uint64(len(value))), value...)
	}
	_, err = v.store.Commit(ctx, logstore.Txn{
		If:         []logstore.Condition{logstore.KeyIs(boundKey, first), unchanged},
		Do:         []logstore.Op{logstore.Put(ofTopic(redeclaredPrefix, t.ID), list)},
		FreesSpace: true, // consumers must be able to redeclare on a full disk
	})
	return err
}
