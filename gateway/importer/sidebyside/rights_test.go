package sidebyside

import (
	"slices"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

func TestAnExchangeFeedsTheQueuesBehindItsAlternate(t *testing.T) {
	t.Parallel()
	v := newView(importapi.Topology{
		Queues:    []importapi.Queue{{Name: "parked"}},
		Exchanges: []importapi.Exchange{{Name: "front"}, {Name: "shop", Arguments: []byte(`{"alternate-exchange":"rest"}`)}, {Name: "rest"}},
		Bindings: []importapi.Binding{
			{Source: "front", Destination: "shop", DestinationType: "exchange"},
			{Source: "rest", Destination: "parked", DestinationType: "queue"},
		},
	}, time.Time{}, func(string) bool { return true })
	if got := v.feeds()["parked"]; !slices.Equal(got, []string{"rest", "shop", "front"}) {
		t.Errorf("the queue is fed by %q", got)
	}
}
