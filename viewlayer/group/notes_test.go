package group

import (
	"fmt"
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestTheLogNamesAMemberThatFallsSilentDuringARebalance(t *testing.T) {
	t.Parallel()
	var lines []string
	s := newStage(t, Options{Logger: seed.Logger(func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) })})
	for _, command := range []string{
		"join A session=10s rebalance=30s", "pass 3s", "sync A assign=A:all", "join B session=20s rebalance=30s", "pass 11s",
	} {
		s.play(command)
	}
	if want := "group 'g' removed member A-1, which sent no heartbeat for 10s"; !slices.Contains(lines, want) {
		t.Errorf("the log is %q, and lacks %q", lines, want)
	}
}
