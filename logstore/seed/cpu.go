package seed

import (
	"testing"
	"time"

	"github.com/polylog-broker/polylog/internal/cputime"
)

// CPUTime returns the CPU time of this process, which other processes do not increase. Tests that
// use it must not be parallel.
func CPUTime(testing.TB) time.Duration { return cputime.Used() }
