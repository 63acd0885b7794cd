package session

import (
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// inlineMax is the maximum size of a retained message that is stored in its key, and so in memory.
// A larger one is the last record of its own shard, to which retention does not apply.
const inlineMax = 4 << 10

// retain adds the operations that make m the retained message of a topic, whose name includes the
// namespace.
func (a *appender) retain(name string, m *message.MQTT) error {
	op := logstore.Remove(retainedPrefix + name)
	if len(m.Payload) > 0 {
		b, err := pack(&a.converter, m, a.now, a.writer)
		if err != nil {
			return err
		}
		if b.Len() > inlineMax {
			return a.retainLarge(name, b)
		}
		op = logstore.Put(retainedPrefix+name, b.Bytes())
	}
	a.txn.Do = append(a.txn.Do, op)
	if sh, ok := a.v.largeShard(name); ok {
		a.txn.Do = append(a.txn.Do, logstore.DropShard(sh), logstore.Remove(largePrefix+name))
	}
	return nil
}

func (a *appender) retainLarge(name string, b record.Batch) error {
	sh, ok := a.v.largeShard(name)
	for ; !ok; sh, ok = a.v.largeShard(name) {
		create := logstore.Txn{Do: []logstore.Op{logstore.CreateShard(largePrefix + name)}, Wait: logstore.Relaxed}
		if err := unlessConflict(a.v.commit(create)); err != nil {
			return err
		}
	}
	_, end, err := a.v.store.Bounds(sh)
	a.txn.Do = append(a.txn.Do,
		logstore.TrimBefore(sh, end), logstore.AppendBatch(sh, b), logstore.Put(retainedPrefix+name, nil))
	return err
}

func (v *View) largeShard(name string) (logstore.Shard, bool) {
	raw, ok := v.store.Get(largePrefix + name)
	if !ok {
		return 0, false
	}
	sh, err := logstore.ParseShardValue(raw)
	return sh, err == nil
}

// retained returns the retained message of an MQTT topic, or nil. It removes one that has expired.
func (v *View) retained(namespace, mqttTopic string) (e *entry, err error) {
	name := scoped(namespace, mqttTopic)
	key := retainedPrefix + name
	raw, ok := v.store.Get(key)
	if !ok {
		return nil, nil
	}
	var large source
	if len(raw) > 0 {
		e, err = unpack(raw)
	} else if large.shard, ok = v.largeShard(name); ok {
		large.topic = string(message.HomeOf([]byte(mqttTopic)))
		e, err = v.lastEntry(large)
	}
	if e == nil {
		return nil, err
	}
	if _, expired := e.lifeLeft(v.now()); !expired {
		return e, nil
	}
	txn := logstore.Txn{Wait: logstore.Relaxed}
	txn.If, txn.Do = []logstore.Condition{logstore.KeyIs(key, raw)}, []logstore.Op{logstore.Remove(key)}
	if len(raw) == 0 {
		txn.If = append(txn.If, logstore.NextIs(large.shard, e.offset+1))
		txn.Do = append(txn.Do, logstore.DropShard(large.shard), logstore.Remove(largePrefix+name))
	}
	_ = v.commit(txn) // if it fails, the next subscriber tries again
	return nil, nil
}

// retainedWriter returns the process through which a client published a retained message, given the
// value of its key. The result is not positive for a will, an imported message, or one that an
// earlier release stored.
func (v *View) retainedWriter(name string, raw []byte) int64 {
	if len(raw) > 0 {
		b, _, err := record.ParseTrusted(raw)
		if err != nil {
			return 0
		}
		return b.ProducerID()
	}
	sh, ok := v.largeShard(name)
	if !ok {
		return 0
	}
	var r partition.Reader
	r.ReadUnsynced(true)
	if _, err := r.Load(v.store, sh, 0, 1); err != nil {
		return 0
	}
	return r.NextProducerID()
}

// lastEntry returns nil if the message is replaced or removed meanwhile. A subscriber then gets the
// new message through its cursor.
func (v *View) lastEntry(src source) (*entry, error) {
	if end, err := v.end(src.shard); err == nil && end > 0 {
		return v.entryAt(src, end-1)
	}
	return nil, nil
}
