package queue

import (
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// directory knows where each queue has its records in the index topic, so that a question about one
// queue does not read the claims of the others. Only questions fill it: each reads the live records
// that have come since the last one. Takes and settlements do not touch it.
type directory struct {
	mu     sync.Mutex
	reader indexReader
	known  int64 // each live record below this offset is in a place of its queue
	// places ascend, and have no live records of other queues.
	places map[topic.ID][]logstore.Range
	size   int64 // the number of all places
}

// sparePlaces is how many places without records the directory may have in any case.
const sparePlaces = 1024

// locate returns the log as it is now, and the ranges of the index topic that have all records of
// some queues at that moment, in ascending order.
func (d *directory) locate(v *View, queues []topic.ID) (*logstore.Moment, []logstore.Range, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.readNew(v); err != nil {
		return nil, nil, err
	}
	if live, _ := v.store.Live(v.index); d.size > 2*live+sparePlaces { // readNew has found the shard
		for id := range d.places {
			d.prune(v, id)
		}
	}
	var ranges []logstore.Range
	for _, id := range queues {
		d.prune(v, id)
		ranges = append(ranges, d.places[id]...)
	}
	// The moment is taken last, so it lacks the records that were skipped or pruned as deleted. Those
	// that are not readable yet may be any queue's.
	return v.store.Moment(), unite(append(ranges, logstore.Range{From: d.known, To: maxOffset})), nil
}

func (d *directory) readNew(v *View) error {
	first, next, err := v.store.Bounds(v.index)
	if err != nil {
		return err
	}
	if d.places == nil {
		d.reader.v, d.places = v, map[topic.ID][]logstore.Range{}
	}
	return d.reader.each(max(first, d.known), next, func(offset int64, value []byte) (err error) {
		id, ok := claims.TopicOf(value)
		if !ok {
			if _, id, _, err = claims.Parse(value); err != nil {
				return err
			}
		}
		if places := d.places[id]; len(places) > 0 && places[len(places)-1].To == d.known {
			places[len(places)-1].To = offset + 1
		} else {
			d.places[id], d.size = append(places, one(offset)), d.size+1
		}
		d.known = offset + 1
		return nil
	})
}

// prune forgets the places of a queue whose records are all deleted.
func (d *directory) prune(v *View, id topic.ID) {
	before := len(d.places[id])
	left := slices.DeleteFunc(d.places[id], func(r logstore.Range) bool {
		live, err := v.store.LiveBetween(v.index, r.From, r.To)
		return err == nil && live == 0
	})
	d.size -= int64(before - len(left))
	d.places[id] = left
	if len(left) == 0 {
		delete(d.places, id)
	}
}
