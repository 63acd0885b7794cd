package queue

import (
	"context"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// CapacityForImport returns how many more messages a reject-publish queue accepts. For a byte
// limit, it estimates this from the average message size.
func (v *View) CapacityForImport(ctx context.Context, t *topic.Topic) (messages int64, isLimited bool, err error) {
	if t.Overflow != topic.RejectPublish {
		return 0, false, nil
	}
	if v.clustered { // include publishes and deliveries on other nodes
		if err := v.catchUp(ctx); err != nil {
			return 0, true, err
		}
	}
	r, err := v.fillOf(ctx, v.states.of(t), atMost)
	if err == nil {
		err = (&admission{v: v}).survey(ctx, r)
	}
	if err != nil {
		return 0, true, err
	}
	free := r.most.minus(r.stored)
	switch {
	case free.messages <= 0 || free.bytes <= 0:
		return 0, true, nil
	case r.most.bytes == never:
		return free.messages, true, nil
	case r.stored.messages == 0:
		return 1, true, nil
	}
	average := r.stored.bytes/r.stored.messages + 1
	return min(free.messages, max(free.bytes/average, 1)), true, nil
}
