// Package tick aligns the timers of periodic tasks so that they share wake-ups. In an idle process,
// waking threads costs far more CPU than the tasks themselves. The package also provides a
// cancellable Sleep, and delayed cancellation.
package tick

import "time"

const (
	// grain is the interval to which wake-ups are aligned.
	grain = 50 * time.Millisecond
	// Idle is the period of a cluster's heartbeats, for which even an idle node must wake. Work
	// whose period is a multiple of it begins together with them.
	Idle = 5 * grain
)

// Pause returns how long work with this period should wait: the period, slightly shortened to reach
// a shared wake-up. A duration that is not a multiple of 50 ms is treated as a deadline, and
// returned unchanged. So is one of over a second, because rare work costs little.
func Pause(period time.Duration) time.Duration {
	if period <= 0 || period > time.Second || period%grain != 0 {
		return period
	}
	now := time.Duration(time.Now().UnixNano())
	// Move towards the heartbeats only now and then, because some callers count ticks to tell time.
	if period%Idle == 0 && now%Idle >= grain && now/Idle%5 == 0 {
		period -= grain
	}
	return period - now%grain
}

// Ticker sends on C once for each call of Next. It needs no stopping.
type Ticker struct {
	*time.Timer
	period time.Duration
}

// New returns a Ticker whose first period has begun.
func New(period time.Duration) Ticker { return Ticker{time.NewTimer(Pause(period)), period} }

// Next begins the next period. A caller that calls it before its work keeps a steady rate.
func (t Ticker) Next() { t.Reset(Pause(t.period)) }
