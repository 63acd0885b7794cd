package queue

import (
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

var _ publish.Expecting = (*admission)(nil)

// Expect implements publish.Expecting.
func (a *admission) Expect(t *topic.Topic, messages, bytes int64) {
	r := a.fills[t.ID]
	r.added = r.added.plus(length{messages, bytes})
}
