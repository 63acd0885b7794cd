// Package loglimit rate-limits log messages that clients can trigger repeatedly.
package loglimit

import (
	"sync/atomic"
	"time"
)

// Limiter allows one log line per interval. The zero value is ready for concurrent use.
type Limiter struct {
	last atomic.Pointer[time.Time]
}

// Due reports whether a line may be logged, and if so starts the next interval. Setting the clock
// back ends the interval, which would otherwise grow by the size of the step.
func (l *Limiter) Due(now time.Time, pause time.Duration) bool {
	last := l.last.Load()
	return (last == nil || now.Sub(*last).Abs() >= pause) && l.last.CompareAndSwap(last, new(now))
}
