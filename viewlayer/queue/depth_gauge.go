package queue

import (
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// length is a number of messages and the bytes of their bodies.
type length struct{ messages, bytes int64 }

// noLimit is the limit of a queue without x-max-length and x-max-length-bytes.
var noLimit = length{never, never}

func lengthOf(it *item) length { return length{1, int64(len(it.rec.Value))} }

func (l length) plus(o length) length  { return length{l.messages + o.messages, l.bytes + o.bytes} }
func (l length) minus(o length) length { return length{l.messages - o.messages, l.bytes - o.bytes} }

func (l length) exceeds(limit length) bool {
	return l.messages > limit.messages || l.bytes > limit.bytes
}

// gauge measures the ready messages of a queue with a length limit. The log provides their count.
// For a byte limit, the gauge reads each message once and caches the sums. It relies only on the
// log, so it sees changes from every node and protocol. For messages offloaded before the limit was
// set, it uses the sizes in the manifest or the batch headers.
type gauge struct {
	mu       sync.Mutex
	weighs   bool // the lengths below include bytes
	shards   map[logstore.Shard]*weights
	requeued map[int64]length // by the offset of the index record
}

// weights caches the sizes of consecutive offset ranges of a shard.
type weights struct {
	pieces []piece
	sum    length
	end    int64 // the end offset of the last piece
	from   int64 // where the last measurement began
}

// piece is the cached size of the messages between the previous piece and the offset end.
type piece struct {
	end int64
	length
}

// pieceMax limits the size of a piece, which must be reread when some of its messages are removed.
var pieceMax = length{128, 256 << 10}

// precision selects an exact measurement or a cheaper upper bound.
type precision bool

const (
	atMost  precision = false // may include transaction markers and removed messages
	exactly precision = true
)

// omission reports whether a measurement should skip a partition.
type omission func(t *topic.Topic, part int) bool

func omitNone(*topic.Topic, int) bool { return false }

type measurement struct {
	*gauge
	v         *View
	precision precision
	omits     omission
	finder    *finder // nil if bytes do not matter
}

// measure returns the length of a queue. The bytes are 0 unless they are limited, and they leave
// out the messages that are not readable yet.
func (v *View) measure(a *localState, limit length, p precision) (length, error) {
	return v.measureWithout(omitNone, a, limit, p)
}

func (v *View) measureWithout(omits omission, a *localState, limit length, p precision) (total length, err error) {
	m := measurement{gauge: &a.gauge, v: v, precision: p, omits: omits}
	if limit.bytes != never {
		m.finder = v.finders.Get().(*finder)
		m.finder.reader.HeadersOnly = true
		m.finder.patient = true // the bucket is needed only if records are offloaded meanwhile
		defer v.recycle(m.finder)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if weighs := m.finder != nil; weighs != m.weighs { // a policy has changed the limit
		m.weighs, m.shards, m.requeued = weighs, nil, nil
	}
	t, parts := v.latest(a.t), partReady|partBlocked
	if t.Overflow == topic.DropHead { // never drop a message for one that may be aborted
		parts = partReady
	}
	for part, sh := range t.Shards {
		if omits(t, part) {
			continue
		}
		c := newCursor(t.ID, part)
		if err := c.read(v.store); err != nil {
			return total, err
		}
		if err := m.addShard(&total, sh, c.at, parts); err != nil {
			return total, err
		}
	}
	// As in RabbitMQ, parked messages count for reject-publish. They must not trigger drop-head.
	if sh, ok := v.deadLetters.parkedShard(t); ok && t.Overflow == topic.RejectPublish {
		if err := m.addShard(&total, sh, 0, parts); err != nil {
			return total, err
		}
	}
	err = m.addRequeued(&total, t)
	return total, err
}

// count returns the number of a partition's undelivered messages from an offset on.
func (m *measurement) count(sh logstore.Shard, from int64, parts outstandingParts) (int64, error) {
	if m.precision == atMost {
		return m.v.store.LiveBetween(sh, from, maxOffset)
	}
	o, err := m.v.outstandingFrom(sh, from, parts, partition.Whole)
	return o.ready + o.blocked, err
}

func (m *measurement) addShard(total *length, sh logstore.Shard, from int64, parts outstandingParts) error {
	n, err := m.count(sh, from, parts)
	total.messages += n
	if err != nil || m.finder == nil {
		return err
	}
	first, end, err := m.v.store.Bounds(sh)
	if err != nil {
		return err
	}
	remote, from := m.remoteBytes(sh, from, end)
	total.bytes += remote
	w := m.weightsOf(sh)
	if from = max(from, first); from < w.from { // a move has set the cursor back
		*w = weights{}
	}
	w.from = from
	for len(w.pieces) > 0 && w.pieces[0].end <= from {
		w.sum, w.pieces = w.sum.minus(w.pieces[0].length), w.pieces[1:]
	}
	if err := m.each(sh, max(from, w.end), end, w.add); err != nil {
		return err
	}
	if m.precision == exactly {
		err = m.remeasure(w, sh, from)
	}
	total.bytes += w.sum.bytes
	return err
}

// each visits the sizes of the messages in a range above the shard's local start offset. Local
// messages are visited one by one. Messages in the bucket are visited per batch, using the batch's
// average size.
func (m *measurement) each(sh logstore.Shard, from, end int64, visit func(piece)) error {
	for from < end {
		for it, err := range m.finder.between(m.v.store, sh, from, end) {
			if err != nil {
				return err
			}
			visit(piece{it.offset + 1, lengthOf(it)})
		}
		b, isAbsent := m.finder.reader.Absent()
		if !isAbsent || b.BaseOffset() >= end {
			break
		}
		next := min(b.LastOffset()+1, end)
		live, err := m.v.store.LiveBetween(sh, max(from, b.BaseOffset()), next)
		if err != nil {
			return err
		}
		visit(piece{next, length{live, logstore.ValueBytes(b) * live / int64(max(b.Count(), 1))}})
		from = next
	}
	return nil
}

// remoteBytes returns the size of the offloaded part of a range, and the offset after that part.
func (m *measurement) remoteBytes(sh logstore.Shard, from, end int64) (bytes, local int64) {
	if local = min(m.v.store.Floor(sh), end); local <= from {
		return 0, from
	}
	return m.v.store.RemoteValueBytes(sh, logstore.Range{From: from, To: local}), local
}

func (g *gauge) weightsOf(sh logstore.Shard) *weights {
	if g.shards == nil {
		g.shards = map[logstore.Shard]*weights{}
	}
	if g.shards[sh] == nil {
		g.shards[sh] = &weights{}
	}
	return g.shards[sh]
}

func (w *weights) add(p piece) {
	l := p.length
	if n := len(w.pieces); n == 0 || w.pieces[n-1].plus(l).exceeds(pieceMax) {
		w.pieces = append(w.pieces, piece{})
	}
	last := &w.pieces[len(w.pieces)-1]
	w.end, w.sum = p.end, w.sum.plus(l)
	*last = piece{w.end, last.plus(l)}
}

// remeasure updates the pieces from which messages were removed, usually only the first.
func (m *measurement) remeasure(w *weights, sh logstore.Shard, from int64) error {
	all, err := m.v.counter.Between(m.v.store, sh, from, w.end, partition.Whole)
	marked := partition.HasMarkers(m.v.store, sh) // with markers, an equal count does not mean unchanged
	for i := 0; err == nil && i < len(w.pieces) && w.sum.messages > all; i++ {
		p := &w.pieces[i]
		var now length
		if now.messages, err = m.v.store.LiveBetween(sh, from, p.end); err == nil && (marked || now.messages != p.messages) {
			if now, err = m.between(sh, from, p.end); err == nil {
				w.sum, p.length = w.sum.minus(p.length).plus(now), now
			}
		}
		from = p.end
	}
	return err
}

// between returns the length of the messages at from <= offset < end.
func (m *measurement) between(sh logstore.Shard, from, end int64) (l length, err error) {
	if m.finder == nil {
		l.messages, err = m.v.store.LiveBetween(sh, from, end)
		return l, err
	}
	remote, local := m.remoteBytes(sh, from, end)
	l.bytes = remote
	if local > from {
		if l.messages, err = m.v.store.LiveBetween(sh, from, local); err != nil {
			return l, err
		}
	}
	err = m.each(sh, local, end, func(p piece) { l = l.plus(p.length) })
	return l, err
}

func (m *measurement) addRequeued(total *length, t *topic.Topic) error {
	m.v.mu.Lock()
	q := m.v.queues[t.ID]
	m.v.mu.Unlock()
	known := m.requeued
	m.requeued = nil
	for part := 0; q != nil && part < len(t.Shards); part++ {
		if m.omits(t, part) {
			continue
		}
		var records []*requeuedRecord
		q.mu.Lock()
		if set := q.requeuedTo(part); m.precision == atMost && m.finder == nil {
			total.messages += set.size()
		} else {
			records = append(records, set.heap...)
		}
		q.mu.Unlock()
		for _, r := range m.v.alive(records) {
			if err := m.addRecord(total, t.Shards[part], r, known); err != nil {
				return err
			}
		}
	}
	return nil
}

// addRecord adds the messages of a requeue record. After a crash its spans include settled ones.
func (m *measurement) addRecord(total *length, sh logstore.Shard, r *requeuedRecord, known map[int64]length) error {
	l, measured := known[r.rec]
	for i := 0; !measured && i < len(r.spans); i++ {
		part, err := m.between(sh, r.spans[i].First, r.spans[i].End)
		if err != nil {
			return err
		}
		l = l.plus(part)
	}
	if m.requeued == nil {
		m.requeued = make(map[int64]length, len(known))
	}
	m.requeued[r.rec], *total = l, total.plus(l)
	return nil
}
