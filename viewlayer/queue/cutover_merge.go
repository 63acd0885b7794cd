package queue

import (
	"cmp"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A queue's consumers rely on the order of events, so a rollback merges the partitions of all event
// topics by timestamp. Each partition keeps its own order, whatever its timestamps are.

// mergeMemory bounds the loaded records of all partitions. Beyond it, a partition keeps only the
// timestamp of its next record, and is loaded again when that record is the oldest.
const mergeMemory = 64 << 20

// unreadPartition is the part of a partition that a rollback has yet to copy.
type unreadPartition struct {
	topic     *topic.Topic
	part      int
	next, end int64
	passOpen  bool // see partition.Reader.PassOpen

	reader *partition.Reader // positioned at next, or nil
	time   int64             // the timestamp of the record at next
}

// timeMerge reads partitions in the order of their records' timestamps.
type timeMerge struct {
	store     *logstore.Store
	capacity  int // remaining memory budget in bytes
	loadBytes int
	waiting   []*unreadPartition // the one with the oldest record is last
	isHeld    bool               // an open transaction hides the rest of a partition
}

// run calls use for each record, and advances the partition unless use fails. It returns
// errOpenRecord if only records behind open transactions remain.
func (m *timeMerge) run(partitions []*unreadPartition, use func(*unreadPartition) error) error {
	m.loadBytes = min(chunkReadBytes, chunkBytes/max(len(partitions), 1))
	for _, p := range partitions {
		if err := m.enqueue(p); err != nil {
			return err
		}
	}
	for len(m.waiting) > 0 {
		last := len(m.waiting) - 1
		p := m.waiting[last]
		m.waiting = m.waiting[:last]
		if p.reader == nil {
			if err := m.advance(p); err != nil {
				return err
			} else if p.reader == nil { // retention has removed the records
				continue
			}
		}
		if err := use(p); err != nil {
			return err
		}
		p.next++
		if err := m.enqueue(p); err != nil {
			return err
		}
	}
	if m.isHeld {
		return errOpenRecord
	}
	return nil
}

// enqueue inserts p into m.waiting by the timestamp of its next record, unless p is exhausted.
func (m *timeMerge) enqueue(p *unreadPartition) error {
	if err := m.advance(p); err != nil || p.reader == nil {
		return err
	}
	at, _ := slices.BinarySearchFunc(m.waiting, p, func(a, b *unreadPartition) int {
		return cmp.Or(cmp.Compare(b.time, a.time), cmp.Compare(b.topic.Name, a.topic.Name), b.part-a.part)
	})
	m.waiting = slices.Insert(m.waiting, at, p)
	for i := 0; m.capacity < 0 && i < len(m.waiting)-1; i++ { // unload those that are needed last
		if later := m.waiting[i]; later.reader != nil {
			m.capacity, later.reader = m.capacity+later.reader.Size(), nil
		}
	}
	return nil
}

// advance positions p.reader at the first record from p.next on, or sets it to nil.
func (m *timeMerge) advance(p *unreadPartition) error {
	r, isLoaded := p.reader, p.reader != nil
	if !isLoaded {
		r = &partition.Reader{PassOpen: p.passOpen, Before: p.end}
	}
	m.capacity, p.reader = m.capacity+r.Size(), nil
	for p.next < p.end {
		if !isLoaded {
			if _, err := r.Load(m.store, p.topic.Shards[p.part], p.next, m.loadBytes); err != nil {
				return err
			}
		}
		for more := isLoaded || r.NextBatch(true); more; more = r.NextBatch(true) {
			if r.Next() {
				m.capacity, p.reader, p.next, p.time = m.capacity-r.Size(), r, r.Offset(), r.Timestamp()
				return nil
			}
		}
		if r.Err() != nil {
			return r.Err()
		}
		if !isLoaded && r.Resume() <= p.next {
			m.isHeld = true
			return nil
		}
		p.next, isLoaded = min(r.Resume(), p.end), false
	}
	return nil
}
