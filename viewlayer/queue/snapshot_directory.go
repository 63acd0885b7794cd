package queue

import (
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// directory maps each queue to its offset ranges in the index topic, so that a query for one queue
// need not read other queues' claims. Each query updates it with the records added since the last
// query. Takes and settlements do not touch it.
type directory struct {
	mu     sync.Mutex
	reader indexReader
	known  int64 // places covers every live record below this offset
	// places holds each queue's ranges in ascending order. They contain no live records of other
	// queues.
	places map[topic.ID][]logstore.Range
	size   int64 // total number of ranges
}

// sparePlaces is the number of stale ranges that the directory tolerates before a full prune.
const sparePlaces = 1024

// locate returns a snapshot of the log, and the sorted ranges of the index topic that contain all
// of the queues' records in that snapshot.
func (d *directory) locate(v *View, queues []topic.ID) (*logstore.Moment, []logstore.Range, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.readNew(v); err != nil {
		return nil, nil, err
	}
	if live, _ := v.store.Live(v.index); d.size > 2*live+sparePlaces { // readNew has already checked that the shard exists
		for id := range d.places {
			d.prune(v, id)
		}
	}
	var ranges []logstore.Range
	for _, id := range queues {
		d.prune(v, id)
		ranges = append(ranges, d.places[id]...)
	}
	// Take the snapshot last, so that it has none of the records that were skipped or pruned as
	// deleted. Records from d.known on may belong to any queue.
	return v.store.Moment(), mergeRanges(append(ranges, logstore.Range{From: d.known, To: maxOffset})), nil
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

// prune removes a queue's ranges that have no live records.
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
