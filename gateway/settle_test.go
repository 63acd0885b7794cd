package gateway

import (
	"testing"

	"github.com/polylog-broker/polylog/cluster"
)

func TestNodeWaitsOnlyForWhatCanMakeTheNextStopBearable(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change      func(*cluster.Status)
		own, others bool
	}{
		"all is well":         {func(s *cluster.Status) { s.Tolerates.Failures = 1 }, false, false},
		"own copy behind":     {func(s *cluster.Status) { s.Order.Behind = []string{"n1-a"} }, true, true},
		"its old disk's copy": {func(s *cluster.Status) { s.Order.Behind = []string{"n1-old"} }, false, true},
		"no answer":           {func(s *cluster.Status) { s.Order = cluster.OrderStatus{Error: "timeout"} }, true, false},
		"another is stopped":  {func(s *cluster.Status) { s.Members[1].Live = false }, false, false},
		"another is silent":   {func(s *cluster.Status) { s.Members[1].SilentMillis = 5000 }, false, false},
		"two nodes":           {func(s *cluster.Status) { s.Members = s.Members[:2] }, false, false},
		"one copy":            {func(s *cluster.Status) { s.Order.Copies = 1 }, false, false},
	} {
		st := cluster.Status{Node: "n1", Order: cluster.OrderStatus{Copies: 3}}
		for _, n := range []string{"n1", "n2", "n3"} {
			st.Members = append(st.Members, cluster.MemberStatus{Member: cluster.Member{Name: n, Server: n + "-a", Live: true}})
		}
		c.change(&st)
		if own, others := stillSettling(&st); own != c.own || others != c.others {
			t.Errorf("%s: waits for itself: %t, for others: %t", name, own, others)
		}
	}
}
