package queue

import (
	"cmp"
	"context"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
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
	unread := map[topic.Reader][][]logstore.Range{} // by partition
	err = v.shares.eachUnread([]*topic.Topic{t}, func(_ *topic.Topic, part int, from int64, below []logstore.Range, by topic.Reader) {
		for _, r := range append(below, logstore.Range{From: from, To: maxOffset}) {
			if r.To = min(r.To, cursors[part].at); r.From >= r.To {
				continue
			}
			if unread[by] == nil {
				unread[by] = make([][]logstore.Range, len(t.Shards))
			}
			unread[by][part] = append(unread[by][part], r)
		}
	})
	if err != nil || len(unread) == 0 {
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
	for reader, parts := range unread {
		kept := Kept{Reader: reader}
		for part, sh := range t.Shards {
			for _, r := range mergeRanges(parts[part]) {
				n, _ := v.store.LiveBetween(sh, r.From, r.To)
				kept.Records, kept.Bytes = kept.Records+n, kept.Bytes+int64(float64(n)*average[part])
			}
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
