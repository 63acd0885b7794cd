package server

import (
	"testing"

	"github.com/polylog-broker/polylog/cluster"
)

func statusOfThree() cluster.Status {
	st := cluster.Status{Node: "n1", Order: cluster.OrderStatus{Copies: 3}}
	for _, n := range []string{"n1", "n2", "n3"} {
		st.Members = append(st.Members, cluster.MemberStatus{Member: cluster.Member{Name: n, Server: n + "-a", Live: true}})
	}
	return st
}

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
		st := statusOfThree()
		c.change(&st)
		if own, others := stillSettling(&st, nil); own != c.own || others != c.others {
			t.Errorf("%s: waits for itself: %t, for others: %t", name, own, others)
		}
	}
}

func TestNodeWaitsForACutLink(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		cuts          [][2]string
		silent, bears int
		own, others   bool
	}{
		"its own":              {[][2]string{{"n1", "n2"}}, 5000, 0, true, true},
		"that of the others":   {[][2]string{{"n2", "n3"}}, 0, 0, false, true},
		"every node lacks one": {[][2]string{{"n1", "n2"}, {"n2", "n3"}}, 5000, 0, false, true},
		"a stop is bearable":   {[][2]string{{"n1", "n2"}}, 5000, 1, false, false},
	} {
		st := statusOfThree()
		st.Members[1].SilentMillis, st.Tolerates.Failures = int64(c.silent), c.bears
		if own, others := stillSettling(&st, c.cuts); own != c.own || others != c.others {
			t.Errorf("%s: waits for itself: %t, for others: %t", name, own, others)
		}
	}
}
