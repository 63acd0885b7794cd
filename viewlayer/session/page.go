package session

import (
	"errors"
	"slices"
	"sort"
	"sync"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	blockRecords = 1024      // offsets per block; only an empty page crosses a block boundary
	pageBytes    = 128 << 10 // a page ends with the batch that reaches this size
	entryBytes   = 184       // memory per entry, for the cache's accounting
)

type source struct {
	shard logstore.Shard
	topic string
	of    *topic.Topic // nil if the shard belongs to no topic
	since int64        // the reader has been connected since this offset; see settled.go
}

// entry is a record as an MQTT message.
type entry struct {
	message.MQTT
	offset int64
	time   int64        // Unix ms
	of     *topic.Topic // the topic that counts the deliveries; nil for a retained message
}

// lifeLeft returns the seconds until the message expires, rounded up, and whether it has expired.
// An interval of 0 lasts a second, so that the message reaches connected subscribers.
func (e *entry) lifeLeft(now int64) (seconds uint32, expired bool) {
	if !e.Expires {
		return 0, false
	}
	waited := max(now-e.time, 0) / 1000
	if waited >= max(int64(e.Expiry), 1) {
		return 0, true
	}
	return e.Expiry - uint32(waited), false
}

// page holds a shard's messages at the offsets from <= o < next. A cached page is immutable.
type page struct {
	from, next  int64
	entries     []entry
	arena       message.Arena
	trimmed     bool    // the offsets lie before the shard's first one
	withDeleted bool    // deleted records were asked for too
	foreign     []int64 // the offsets of records that are not MQTT messages
}

func (p *page) since(offset int64) []entry {
	return p.entries[sort.Search(len(p.entries), func(i int) bool { return p.entries[i].offset >= offset }):]
}

// removedSince returns how many of a page's messages, from an offset on, were deleted.
func (v *View) removedSince(sh logstore.Shard, p *page, offset int64) int64 {
	if !p.trimmed {
		return 0
	}
	return partition.Removed(v.store, sh, offset, p.next)
}

type decoder struct {
	reader    partition.Reader
	converter message.Converter
}

var decoders = sync.Pool{New: func() any { return new(decoder) }}

// decoderKept is the maximum size of a decoder that is returned to the pool.
const decoderKept = 8 << 20

func (d *decoder) giveBack() {
	d.reader.Memory = nil
	if d.reader.Size() <= decoderKept {
		decoders.Put(d)
	}
}

// read fills a page from an offset on. At the end of the shard, p.next equals from. It waits if the
// records are large and the memory budget is exhausted, but not for the bucket (remote.go).
func (v *View) read(src source, from int64, p *page) error {
	const copies = 2 // one copy in the decoder and one in the page
	return v.store.Memory().Run(v.ctx, budget.Outgoing, copies, func(r *budget.Reservation) error {
		return v.readWithin(r, src, from, p)
	})
}

func (v *View) readWithin(r *budget.Reservation, src source, from int64, p *page) error {
	d := decoders.Get().(*decoder)
	defer d.giveBack()
	d.reader.Memory, d.reader.NoWait = r, true
	d.reader.ReadUnsynced(true) // QoS 0 waits for no sync
	clear(p.entries)            // they may hold large payloads
	p.from, p.entries, p.foreign, p.trimmed = from, p.entries[:0], p.foreign[:0], false
	d.reader.Before = min(blockEnd(from), src.pageEnd(from))
	err := d.load(v.store, src, p, r.Restart(pageBytes))
	if outside, ok := errors.AsType[*logstore.OffsetRangeError](err); ok {
		p.next, p.trimmed = max(from, min(outside.First, src.pageEnd(from))), from < outside.First
		return nil
	}
	if err != nil {
		return err
	}
	p.next = d.reader.Before
	bytes, records := d.reader.Pending()
	p.reserve(bytes, records)
	for p.arena.Size() < pageBytes && d.reader.Resume() < p.next && d.reader.NextBatch(true) {
		d.decode(src, p)
	}
	if err := d.reader.Err(); err != nil {
		return err
	}
	p.next = min(p.next, d.reader.Resume())
	if records == 0 && p.next == blockEnd(from) {
		p.next = min(v.gapEnd(src.shard, p, d.reader.Resume()), src.pageEnd(from))
	}
	v.recordsRead.Add(int64(len(p.entries)))
	return v.restoreTopics(src.topic, p.entries)
}

// gapEnd returns the offset up to which an empty page can be extended, given that it has no record
// below from. A reader then crosses any number of deleted offsets in one step.
func (v *View) gapEnd(sh logstore.Shard, p *page, from int64) int64 {
	find := v.store.NextLive
	if p.withDeleted {
		find = v.store.NextStored
	}
	next, err := find(sh, from)
	if first, _, _ := v.store.Bounds(sh); err != nil || first > from {
		return from // the next read reports the error, or the records that were trimmed
	}
	return max(from, min(next, partition.Held(v.store, sh)))
}

func blockEnd(offset int64) int64 { return (offset/blockRecords + 1) * blockRecords }

// reserve allocates space for the loaded records that belong to the page.
func (p *page) reserve(bytes, records int64) {
	share := min(records, p.next-p.from)
	p.arena.Reset(int(min(bytes*share/max(records, 1), 2*pageBytes)))
	p.entries = slices.Grow(p.entries, int(share))
}

// decode adds the records of the current batch that belong to the page.
func (d *decoder) decode(src source, p *page) {
	for r := &d.reader; r.Next() && r.Offset() < p.next; {
		last := len(p.entries)
		p.entries = append(p.entries, entry{offset: r.Offset(), time: r.Timestamp(), of: src.of})
		m := &p.entries[last].MQTT
		if !d.converter.ToMQTT(r.Record(), src.topic, &p.arena, m) && !d.decodeMirrored(src, &p.arena, m) {
			p.entries, p.foreign = p.entries[:last], append(p.foreign, r.Offset())
		}
	}
}

// decodeMirrored converts the current record if it only looks like a copy from a requeue at the
// tail. That happens when a Kafka program copies it from another topic with all its headers.
func (d *decoder) decodeMirrored(src source, a *message.Arena, m *message.MQTT) bool {
	rec := d.reader.Record()
	moved, marked := message.MovedOf(rec)
	if !marked || src.of == nil || src.of.Latest().IsQueue() && moved.First < d.reader.Offset() {
		return false
	}
	b := record.NewBuilder()
	b.Append(d.reader.Timestamp(), rec.Key, rec.Value, rec.AppendHeaders(nil)[1:])
	batch, err := b.Build()
	if err != nil {
		return false // the record is too large for any packet
	}
	it := batch.Iter(nil)
	return it.Next() && d.converter.ToMQTT(it.Record(), src.topic, a, m)
}

// pageAt returns a page that covers an offset, unless the shard ends there. Sessions that are
// behind at about the same place share it.
func (v *View) pageAt(src source, offset int64) (*page, error) {
	at := location{src.shard, offset}
	covers := func(p *page) bool { return p.from <= offset && offset < p.next && src.fits(p, offset) }
	return v.pages.get(at, covers, func() (*page, int, error) {
		p := new(page)
		err := v.read(src, offset, p)
		return p, p.arena.Size() + entryBytes*cap(p.entries), err
	})
}

// entryAt returns the message at an offset, or nil if it was deleted.
func (v *View) entryAt(src source, offset int64) (*entry, error) {
	p, err := v.pageAt(src, offset)
	if err == nil && p.next <= offset {
		// Keys become visible before records, which this node must first write to its disk.
		if err = v.store.AwaitDurable(v.ctx); err == nil {
			p, err = v.pageAt(src, offset)
		}
	}
	if errtype.Is[*logstore.UnknownShardError](err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if rest := p.since(offset); len(rest) > 0 && rest[0].offset == offset {
		return &rest[0], nil
	}
	return nil, nil
}

// pack encodes a message as a batch of one record: the stored form of wills and retained messages.
// A writer other than 0 becomes the batch's producer id.
func pack(c *message.Converter, m *message.MQTT, now, writer int64) (record.Batch, error) {
	b := record.NewBuilder()
	if writer != 0 {
		b.SetProducer(writer, -1, -1)
	}
	if err := c.AppendMQTT(b, now, m); err != nil {
		return record.Batch{}, err
	}
	return b.Build()
}

func unpack(raw []byte) (*entry, error) {
	b, _, err := record.ParseTrusted(raw)
	if err != nil {
		return nil, err
	}
	d := decoders.Get().(*decoder)
	defer decoders.Put(d)
	it := b.Iter(nil) // pack does not compress
	if !it.Next() {
		return nil, errUnreadable
	}
	e, rec := &entry{time: it.Timestamp()}, it.Record()
	if !d.converter.ToMQTT(rec, string(message.HomeOf(rec.Key)), new(message.Arena), &e.MQTT) {
		return nil, errUnreadable
	}
	return e, nil
}
