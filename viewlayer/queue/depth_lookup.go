package queue

import (
	"context"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// ShareLayouts is Layouts for the queue that a share group takes from. The error is a
// *topic.UnknownIDError if the group has not begun to read the topic.
func (v *View) ShareLayouts(ctx context.Context, t *topic.Topic, group string) ([]Layout, error) {
	from, err := v.shares.takenBy(t, group)
	if err != nil {
		return nil, err
	}
	return v.Layouts(ctx, from)
}

// ParkedShard returns the shard in which a queue parks its dead letters, if it has one.
func (v *View) ParkedShard(t *topic.Topic) (sh logstore.Shard, ok bool) {
	return v.deadLetters.parkedShard(t)
}

// HasConsumers reports whether a consumer on any node takes from a topic's own queue.
func (v *View) HasConsumers(t *topic.Topic) bool { return v.countConsumers(t.ID) > 0 }
