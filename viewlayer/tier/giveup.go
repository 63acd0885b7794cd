package tier

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

var (
	// ErrUnknownObject means that no live record is in an object of that name.
	ErrUnknownObject = errors.New("no live record is in an object of that name")
	// ErrSoundObject means that an object can be read.
	ErrSoundObject = errors.New("the object is neither missing nor damaged")
	// ErrUnjudged means that the bucket fails, or is not the one that the broker has used.
	ErrUnjudged = errors.New("it is not known whether the object is lost")
)

// Loss is the records that go with a lost object.
type Loss struct {
	Finding
	Topic     *topic.Topic
	Partition int
	Live      int64 // of its records; markers and aborted ones count too
}

// FindLoss makes sure that an object is missing or damaged, and returns what it has held.
func (o *Owner) FindLoss(ctx context.Context, topics *topic.Catalog, name string) (*Loss, error) {
	live := liveObjects(o.store)
	i := slices.IndexFunc(live, func(object logstore.RemoteObject) bool { return object.Name == name })
	if i < 0 {
		return nil, ErrUnknownObject
	}
	object := &live[i]
	if err := o.Probe(ctx); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnjudged, err)
	}
	var r Report
	if err := r.judge(o.store.VerifyObject(ctx, *object), name, object); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnjudged, err)
	}
	if len(r.Findings) == 0 {
		return nil, ErrSoundObject
	}
	all, err := topics.All()
	if err != nil {
		return nil, err
	}
	for _, t := range all {
		if part := slices.Index(t.Shards, object.Shard); part >= 0 {
			n, err := o.store.LiveBetween(object.Shard, object.From, object.To)
			return &Loss{r.Findings[0], t, part, n}, err
		}
	}
	return nil, ErrUnknownObject // its topic was deleted meanwhile
}

// GiveUp deletes the records of a lost object, so that their readers go on behind them.
func (o *Owner) GiveUp(ctx context.Context, topics *topic.Catalog, l *Loss) (err error) {
	if l.Live, err = topics.RemoveRange(ctx, l.Topic, l.Records.Shard, l.Records.Range); err != nil {
		return err
	}
	o.log.Warnf("the object %s was given up, and with it %d records at the offsets %d to %d in partition %d of topic '%s' in vhost '%s'",
		l.Name, l.Live, l.Records.From, l.Records.To-1, l.Partition, l.Topic.Name, l.Topic.Namespace)
	return nil
}
