package amqpconn

import (
	"testing"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestPublishesWaitUntilTheSettlementsAreOrdered(t *testing.T) {
	t.Parallel()
	jobs := &topic.Topic{}
	jobs.DedupWindow = time.Minute.Milliseconds()
	var f FreedIDs
	f.queues.add(jobs.ID)
	for _, step := range []struct {
		name              string
		settlesMeanwhile  bool
		isOrdered, wanted bool
	}{
		{name: "the first publish", wanted: true},
		{name: "a publish after a failed wait", settlesMeanwhile: true, isOrdered: true, wanted: true},
		{name: "a publish after a settlement during the wait", isOrdered: true, wanted: true},
		{name: "a publish after a successful wait"},
	} {
		waited := false
		f.Await(&exchange.Route{Queues: []*topic.Topic{jobs}}, func() bool {
			if waited = true; step.settlesMeanwhile {
				f.queues.add(jobs.ID)
			}
			return step.isOrdered
		})
		if waited != step.wanted {
			t.Errorf("%s: waited is %v", step.name, waited)
		}
	}
}
