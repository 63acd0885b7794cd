package cli

import (
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/cluster"
)

func TestTheStatusSaysWhetherTheOrderHasALeader(t *testing.T) {
	t.Parallel()
	for leader, want := range map[string]string{"n1-a": "3 copies, first copy on n1-a\n", "": "3 copies, no leader\n"} {
		var out strings.Builder
		err := printStatus(&out, &cluster.Status{Order: cluster.OrderStatus{Copies: 3, Leader: leader}})
		if err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("the status is %q, with the error %v", out.String(), err)
		}
	}
}
