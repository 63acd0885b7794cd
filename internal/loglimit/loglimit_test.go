package loglimit

import (
	"testing"
	"time"
)

func TestOneLineIsDueForEachPause(t *testing.T) {
	t.Parallel()
	var l Limiter
	for _, step := range []struct {
		second int64
		due    bool
	}{{0, true}, {0, false}, {59, false}, {60, true}, {61, false}, {-3600, true}, {-3599, false}} {
		if got := l.Due(time.Unix(step.second, 0), time.Minute); got != step.due {
			t.Errorf("at %d s a line is due: %t", step.second, got)
		}
	}
}
