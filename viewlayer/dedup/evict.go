package dedup

import (
	"context"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Evict forgets the ids whose windows end first, even though they are in use, if a queue has more
// than size. It returns the number of excess IDs.
func Evict(ctx context.Context, s *logstore.Store, queue *topic.Topic, size int) (excess int, err error) {
	prefix := idPrefix + string(queue.ID[:])
	if s.Count(prefix) <= size {
		return 0, nil
	}
	var ends []int64 // the end of each ID's window
	s.Scan(prefix, func(_ string, raw []byte) bool {
		ends = append(ends, decode(raw).until)
		return true
	})
	if excess = len(ends) - size; excess <= 0 {
		return 0, nil
	}
	slices.Sort(ends)
	last := ends[excess-1]
	older, _ := slices.BinarySearch(ends, last)
	ties := excess - older // how many of the IDs from the last millisecond must be evicted

	sw := sweep{store: s, free: map[string][]byte{}}
	s.Scan(prefix, func(key string, raw []byte) bool {
		switch until := decode(raw).until; {
		case until < last:
			sw.add(ctx, key, raw)
		case until == last && ties > 0:
			ties--
			sw.add(ctx, key, raw)
		}
		return sw.err == nil
	})
	sw.forget(ctx)
	return excess, sw.err
}
