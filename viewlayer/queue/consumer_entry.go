package queue

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/keywatch"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// consumerEntry is a consumer's cluster-wide state, stored under its key. Only the consumer's own
// node changes it, except that other nodes may mark it as blocked (see awaitTurn).
type consumerEntry struct {
	key      string
	priority int64
	ticket   uint64 // arrival order, used to choose the single active consumer
	state    consumerState
}

type consumerState uint8

const (
	consumerWaiting consumerState = iota
	consumerBlocked               // it had no credit, so lower priorities are served
	consumerActive                // it is the single active consumer
)

// consumerEntryVersion is the first byte of the value of a consumer's key. State (u8), priority
// (i64) and ticket (u64) follow, unless all are 0.
const (
	consumerEntryVersion = 1
	consumerEntrySize    = 18
)

func (s consumerEntry) value() []byte {
	if s == (consumerEntry{key: s.key}) {
		return []byte{consumerEntryVersion}
	}
	b := binary.BigEndian.AppendUint64([]byte{consumerEntryVersion, byte(s.state)}, uint64(s.priority))
	return binary.BigEndian.AppendUint64(b, s.ticket)
}

func parseConsumerEntry(key string, value []byte) consumerEntry {
	if len(value) < consumerEntrySize {
		return consumerEntry{key: key}
	}
	return consumerEntry{key, int64(binary.BigEndian.Uint64(value[2:])), binary.BigEndian.Uint64(value[10:]), consumerState(value[1])}
}

// change returns a transaction that sets the consumer's state, provided that its key is unchanged.
func (s consumerEntry) change(to consumerState) logstore.Txn {
	was := logstore.KeyIs(s.key, s.value())
	s.state = to
	return logstore.Txn{
		If: []logstore.Condition{was}, Do: []logstore.Op{logstore.Put(s.key, s.value())},
		Wait: logstore.Relaxed, FreesSpace: true, // consumers must work on a full disk
	}
}

// setState stores a consumer's state in the log, if the state has changed.
func (v *View) setState(key string, to consumerState) error {
	value, ok := v.store.Get(key)
	s := parseConsumerEntry(key, value)
	if !ok || s.state == to {
		return nil
	}
	if _, err := v.commit(context.Background(), s.change(to)); !errors.Is(err, logstore.ErrConflict) {
		return err
	}
	return nil
}

// eachConsumerEntry calls f for the queue's consumers on all nodes.
func (q *Queue) eachConsumerEntry(f func(consumerEntry)) {
	q.v.store.Scan(ofTopic(consumerPrefix, q.t.ID), func(key string, value []byte) bool {
		f(parseConsumerEntry(key, value))
		return true
	})
}

// ticketCounter reads the counter that rises with each new consumer and each activation. It exists
// only if the queue uses consumer priorities or a single active consumer.
func (q *Queue) ticketCounter() (cursor, error) {
	c := cursor{key: ofTopic(ticketPrefix, q.t.ID)}
	err := c.read(q.v.store)
	return c, err
}

// addConsumerKey adds the key of a new consumer to the transaction that registers it.
func (q *Queue) addConsumerKey(txn *logstore.Txn, s consumerEntry) error {
	if q.rules().singleActive || s.priority != 0 {
		counter, err := q.ticketCounter()
		if err != nil {
			return err
		}
		raise, raised := counter.move(counter.at + 1)
		txn.Do = append(txn.Do, raise)
		if q.rules().singleActive {
			s.ticket, txn.If = uint64(raised.at), append(txn.If, counter.unchanged())
		}
	}
	txn.Do = append(txn.Do, logstore.Put(s.key, s.value()))
	return nil
}

// followConsumers wakes a queue's dispatcher when a consumer on any node leaves or changes its
// state, until ctx ends or the store is closed.
func (v *View) followConsumers(ctx context.Context) {
	v.followKeys(ctx, consumerPrefix, func(q *Queue) {
		q.rotation.stale.Store(true)
		q.nudge()
	})
}

// followKeys calls f with the queue of each key under a prefix, at first and when the key changes,
// until ctx ends or the store is closed. Queues that are not in use on this node are skipped.
func (v *View) followKeys(ctx context.Context, prefix string, f func(*Queue)) {
	keywatch.Follow(ctx, v.store, prefix, nil, func(e logstore.Event) {
		v.mu.Lock()
		q := v.queues[topic.ID([]byte(e.Key[len(prefix):]))]
		v.mu.Unlock()
		if q != nil {
			f(q)
		}
	})
}
