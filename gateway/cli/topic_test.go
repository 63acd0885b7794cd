package cli

import (
	"testing"

	"github.com/polylog-broker/polylog/gateway/internal/api/polylog"
)

func TestATopicsCountsHaveSeparatorsOfThousands(t *testing.T) {
	t.Parallel()
	for want, got := range map[string]string{
		"6,000 ready, 1,200 unacknowledged, 1 consumer, 3,000 waiting for a retry": queueText(
			&polylog.Queue{Ready: 6000, Unacknowledged: 1200, Consumers: 1, Delayed: 3000}),
		"2,001 messages: 2,000 nacked, 1 node lost": returnsText(map[string]int64{"nacked": 2000, "node_lost": 1}),
	} {
		if got != want {
			t.Errorf("the text is %q, want %q", got, want)
		}
	}
}
