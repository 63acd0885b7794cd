package session

import (
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// inlineMax is the size up to which a retained message is the value of its key, and so in memory.
// A larger one is the last record of a shard of its own, which retention does not know.
const inlineMax = 4 << 10

// retain adds the operations that make m the retained message of a topic, given with its namespace.
func (a *appender) retain(name string, m *message.MQTT) error {
	op := logstore.Remove(retainedPrefix + name)
	if len(m.Payload) > 0 {
		b, err := pack(&a.converter, m, a.now)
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

// retained returns the retained message of a topic, given with its namespace, or nil. It removes a
// message that has expired.
func (v *View) retained(name string) (*entry, error) {
	key := retainedPrefix + name
	raw, ok := v.store.Get(key)
	if !ok {
		return nil, nil
	}
	removal := logstore.Txn{
		If: []logstore.Condition{logstore.KeyIs(key, raw)}, Do: []logstore.Op{logstore.Remove(key)}, Wait: logstore.Relaxed,
	}
	if len(raw) == 0 {
		sh, _ := v.largeShard(name)
		b, err := v.lastBatch(sh)
		if b.IsZero() {
			return nil, err
		}
		raw = b.Bytes()
		removal.If = append(removal.If, logstore.NextIs(sh, b.LastOffset()+1))
		removal.Do = append(removal.Do, logstore.DropShard(sh), logstore.Remove(largePrefix+name))
	}
	e, err := unpack(raw)
	if err != nil {
		return nil, err
	}
	if _, expired := e.lifeLeft(v.now()); expired {
		_ = v.commit(removal) // if it fails, the next subscriber tries again
		return nil, nil
	}
	return e, nil
}

// lastBatch returns no batch while the message is being replaced. A subscriber then gets the new
// message through its cursor.
func (v *View) lastBatch(sh logstore.Shard) (record.Batch, error) {
	first, end, err := v.store.Bounds(sh)
	if err != nil || first == end {
		return record.Batch{}, nil
	}
	chunk, err := v.store.Read(sh, end-1, 1, nil)
	switch {
	case is[*logstore.UnknownShardError](err), is[*logstore.OffsetRangeError](err):
		return record.Batch{}, nil
	case len(chunk.Batches) == 0:
		return record.Batch{}, err
	}
	return chunk.Batches[0], nil
}

// walk is a new subscription's place among the retained topics. It advances as the client has
// room, so any number of retained messages costs the session no memory.
type walk struct{ filter, from string }

// startWalk makes the retained messages of a filter due. The caller holds s.mu.
func (s *Session) startWalk(filter string, again bool) {
	if again {
		s.walks = slices.DeleteFunc(s.walks, func(w walk) bool { return w.filter == filter })
	}
	s.walks = append(s.walks, walk{filter: filter})
}

// sendRetained is the pump's step that sends the next retained message.
func (s *Session) sendRetained() (err error) {
	w := s.walks[0]
	var e *entry
	s.unlocked(func() { e, err = s.v.nextRetained(s.id.namespace(), w) })
	if err != nil || s.closed || len(s.walks) == 0 || s.walks[0] != w {
		return err
	}
	sub := s.subscriptions[w.filter]
	if e == nil || sub == nil {
		s.walks = s.walks[1:]
		s.noteChange()
		return nil
	}
	f := flight{name: string(e.Topic), retain: true}
	if s.walks[0].from = f.name + "\x00"; !s.isEcho(sub, e) {
		sub.apply(e, &f)
		s.launch(&f, e, s.v.now())
	}
	return nil
}

func (v *View) nextRetained(namespace string, w walk) (*entry, error) {
	prefix := retainedPrefix + scoped(namespace, "")
	for {
		key, _, _ := v.store.Seek(prefix + w.from)
		name, ok := strings.CutPrefix(key, prefix)
		if !ok {
			return nil, nil
		}
		if ok, w.from = seekMatch(w.filter, name); ok {
			if e, err := v.retained(key[len(retainedPrefix):]); e != nil || err != nil {
				return e, err
			}
		}
	}
}
