package cluster

import (
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestAFirstStartAdvisesNoRecovery(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	p, err := Start(newTrio(t).nodes[0].options())
	must(t, err)
	defer p.Close()
	if why := p.o.timeoutCause(t.Context()); strings.Contains(why, recoverAdvice) {
		t.Error(why)
	}
}

func TestAnEmptyNodeAdvisesRecoveryOnlyIfMostLogsAreLost(t *testing.T) {
	t.Parallel()
	empty, starting := greeting{Ready: true}, greeting{}
	old, member := greeting{Ready: true, Identity: "a"}, greeting{Ready: true, Identity: "a", JoinInfo: &joinInfo{}}
	for _, c := range []struct {
		second, third greeting
		advises       bool
	}{
		{empty, empty, false},
		{old, old, false},
		{old, starting, false},
		{member, empty, false},
		{old, empty, true},
	} {
		if got := seemsWithoutQuorum([]greeting{empty, c.second, c.third}, 3); got != c.advises {
			t.Errorf("%+v: the advice is %v", c, got)
		}
	}
}
