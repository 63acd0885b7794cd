package group

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestGroupLimitIsLoggedOnceAndStopsOnlyJoins(t *testing.T) {
	t.Parallel()
	s := newStage(t, Options{GroupsMax: 1})
	var log strings.Builder
	s.c.opts.log = logging.To(seed.Logger(func(format string, args ...any) { fmt.Fprintf(&log, format, args...) }))
	for _, command := range []string{"join A", "join B group=h", "join C group=i"} {
		s.play(command)
	}
	if strings.Count(log.String(), "group.groups_max") != 1 {
		t.Errorf("the log has %q", log.String())
	}
	if err := s.c.Heartbeat("/", "h", "m", "", 0); !errors.As(err, new(*UnknownMemberError)) {
		t.Errorf("a group without members answers %v", err)
	}
}
