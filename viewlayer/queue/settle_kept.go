package queue

import (
	"cmp"
	"context"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Kept counts the settled records that an until-read topic keeps for one reader.
type Kept struct {
	Reader  topic.Reader
	Records int64
	Bytes   int64 // on the local disk, estimated from the average record of each partition
}

// Holdings explains to operators which readers make topics keep settled records.
type Holdings struct{ v *View }

// HoldingsOf returns the Holdings of a view's topics.
func HoldingsOf(v *View) Holdings { return Holdings{v} }

// Of returns the readers that have not read all settled records of a topic, slowest first. It
// returns none unless the topic's ack policy is until-read.
func (h Holdings) Of(ctx context.Context, t *topic.Topic) ([]Kept, error) {
	v := h.v
	if t.AckPolicy != topic.UntilRead || !v.hasRecords(t) {
		return nil, nil
	}
	cursors, err := v.readCursors(t)
	if err != nil {
		return nil, err
	}
	lowest := map[topic.Reader][]int64{}
	err = v.attached.eachNeed([]*topic.Topic{t}, func(_ *topic.Topic, part int, offset int64, by topic.Reader) {
		if offset < cursors[part].at {
			if lowest[by] == nil {
				lowest[by] = positions(cursors)
			}
			lowest[by][part] = min(lowest[by][part], offset)
		}
	})
	if err != nil || len(lowest) == 0 {
		return nil, err
	}
	average := make([]float64, len(t.Shards))
	for part, sh := range t.Shards {
		size, err := v.store.LocalSize(ctx, sh)
		if err != nil {
			return nil, err
		}
		live, _ := v.store.Live(sh) // a deleted topic counts as empty
		average[part] = float64(size) / float64(max(live, 1))
	}
	var all []Kept
	for reader, offsets := range lowest {
		kept := Kept{Reader: reader}
		for part, sh := range t.Shards {
			n, _ := v.store.LiveBetween(sh, offsets[part], cursors[part].at)
			kept.Records, kept.Bytes = kept.Records+n, kept.Bytes+int64(float64(n)*average[part])
		}
		if kept.Records > 0 {
			all = append(all, kept)
		}
	}
	slices.SortFunc(all, func(a, b Kept) int {
		return cmp.Or(cmp.Compare(b.Records, a.Records), cmp.Compare(a.Reader.String(), b.Reader.String()))
	})
	return all, nil
}
