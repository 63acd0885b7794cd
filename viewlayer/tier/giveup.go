package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

var (
	// ErrUnknownObject means that no live record is in an object of that name.
	ErrUnknownObject = errors.New("no object with that name contains live records")
	// ErrSoundObject means that an object is intact.
	ErrSoundObject = errors.New("the object is neither missing nor damaged")
	// ErrUnjudged means that the bucket is failing, or is not the one that the broker has used.
	ErrUnjudged = errors.New("cannot determine whether the object is lost")
)

// Loss describes the records that are lost with an object.
type Loss struct {
	Finding
	Topic     *topic.Topic
	Partition int
	Live      int64 // number of its live records, including markers and aborted records
	// Next is the next range of records that are lost with a pack, or nil.
	Next *Loss
}

// FindLoss verifies that an object is missing or damaged, and returns the records that it held. A
// damaged pack's intact blocks are not part of the loss. A folder stands for all of its packs.
func (o *Owner) FindLoss(ctx context.Context, topics *topic.Catalog, name string) (*Loss, error) {
	held, err := o.heldBy(ctx, name)
	if err != nil || len(held) == 0 {
		return nil, cmp.Or(err, ErrUnknownObject)
	}
	if err := o.Probe(ctx); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnjudged, err)
	}
	lost, err := o.lostAmong(ctx, held, func(request func() error) error { return request() })
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnjudged, err)
	}
	if len(lost) == 0 {
		return nil, ErrSoundObject
	}
	return o.lossOf(topics, lost)
}

// heldBy returns an object's entry of the manifest, or a pack's batches, if they have live records.
func (o *Owner) heldBy(ctx context.Context, name string) (held []logstore.RemoteObject, err error) {
	if packRound(o.opts.Cluster, name) == 0 {
		return slices.DeleteFunc(liveObjects(o.store), func(object logstore.RemoteObject) bool { return object.Name != name }), nil
	}
	err = eachPacked(ctx, o.store, func(b logstore.RemoteObject) bool {
		if b.Name == name || path.Dir(b.Name)+"/" == name {
			held = append(held, b)
		}
		return true
	})
	return held, err
}

// lossOf joins adjacent findings, and adds their topics.
func (o *Owner) lossOf(topics *topic.Catalog, lost []Finding) (first *Loss, err error) {
	all, err := topics.All()
	if err != nil {
		return nil, err
	}
	topicOf := map[logstore.Shard]*topic.Topic{}
	for _, t := range all {
		for _, sh := range t.Shards {
			topicOf[sh] = t
		}
	}
	for _, f := range slices.Backward(lost) {
		r, t := f.Records, topicOf[f.Records.Shard]
		switch live, err := o.store.LiveBetween(r.Shard, r.From, r.To); {
		case t == nil || isOvertaken(err): // the topic was deleted meanwhile
		case err != nil:
			return nil, err
		case first != nil && first.Records.Shard == r.Shard && first.Records.From == r.To:
			first.Records.From, first.Live = r.From, first.Live+live
		default:
			first = &Loss{f, t, slices.Index(t.Shards, r.Shard), live, first}
		}
	}
	if first == nil {
		return nil, ErrUnknownObject
	}
	return first, nil
}

// GiveUp deletes the records of a lost object, so that their readers continue after them.
func (o *Owner) GiveUp(ctx context.Context, topics *topic.Catalog, l *Loss) (err error) {
	for ; l != nil; l = l.Next {
		r := l.Records.Range
		if packRound(o.opts.Cluster, l.Name) > 0 { // its writer may have merged it from memory meanwhile
			r.From = max(r.From, o.store.Floor(l.Records.Shard))
		}
		l.Live = 0
		if r.From >= r.To {
			continue
		}
		if l.Live, err = topics.RemoveRange(ctx, l.Topic, l.Records.Shard, r); err != nil {
			return err
		}
		o.log.Warnf("gave up the lost object %s: deleted %d records at offsets %d to %d in partition %d of topic '%s' in vhost '%s'",
			l.Name, l.Live, r.From, r.To-1, l.Partition, l.Topic.Name, l.Topic.Namespace)
	}
	return nil
}
