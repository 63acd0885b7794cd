package tick

import (
	"sync/atomic"
	"time"
)

// Cost estimates the duration of a round of periodic work, for work that pauses in proportion to
// it.
type Cost struct{ last atomic.Int64 }

// After records a round, and returns the shorter of the last two. Otherwise, a single process stall
// would delay the work for hundreds of times as long.
func (c *Cost) After(took time.Duration) time.Duration {
	return min(took, time.Duration(c.last.Swap(int64(took))))
}
