package amqpconn

import (
	"testing"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestAnOvertakenPublishFreesOnlyTheSettledIDsUntilThereAreTooMany(t *testing.T) {
	t.Parallel()
	jobs := &topic.Topic{}
	jobs.DedupWindow = time.Minute.Milliseconds()
	var f FreedIDs
	settle := func(from, to int64) {
		for offset := from; offset < to; offset++ {
			f.note(jobs.ID, queue.Place{Shard: 1, Offset: offset})
		}
	}
	expect := func(name string, isOrdered, settled, other bool) {
		t.Helper()
		f.Await(&exchange.Route{Queues: []*topic.Topic{jobs}}, func() bool { return isOrdered })
		if f.isFreed(1, 0) != settled || f.isFreed(2, 0) != other {
			t.Errorf("%s: the settled id is free: %v, another one: %v", name, f.isFreed(1, 0), f.isFreed(2, 0))
		}
	}
	settle(0, placesMax)
	expect("a full list", false, true, false)
	settle(placesMax, 2*placesMax)
	expect("an overflow", false, true, true)
	if len(f.places) > placesMax+1 {
		t.Errorf("the list has grown to %d places", len(f.places))
	}
	expect("a successful wait", true, false, false)
	settle(0, 1)
	expect("the next failed wait", false, true, false)
}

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
