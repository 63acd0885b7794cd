package sidebyside

import (
	"testing"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

func TestWhatAnOlderCommandHasAgreedOnIsDeletedAndDoesNotReturn(t *testing.T) {
	topology := importapi.Topology{
		Exchanges: []importapi.Exchange{{Name: "events", Type: "topic", Durable: true}},
		Queues:    []importapi.Queue{{Name: "jobs", Durable: true}},
	}
	old := []item{queueItem("jobs"), exchangeItem("events")}
	for _, w := range bothSides {
		now, all := time.Now(), func(string) bool { return true }
		var views [2]*view
		views[w], views[w.other()] = newView(topology, now, all), newView(importapi.Topology{}, now, all)
		p := planner{agreed: &agreed{items: map[item]bool{old[0]: true, old[1]: true}, changes: map[item]bool{}}}
		for look, deletions := range []int{0, 2} {
			got := p.plan(views, now.Add(time.Duration(look)*goneAfter), func(where, string) usage {
				return usage{count: count{exists: true}, isKnown: true}
			})
			if created := len(got.queues) + len(got.exchanges); created != 0 || len(got.deletions) != deletions {
				t.Errorf("look %d creates %d objects and deletes %d %v", look, created, len(got.deletions), w)
			}
		}
		if p.agreed.has(old[0]) || p.agreed.has(old[1]) {
			t.Error("an old key stays, so it would cover another declaration of the name")
		}
	}
}
