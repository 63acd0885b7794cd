package tick

import (
	"sync/atomic"
	"time"
)

// Cost estimates what a round of periodic work takes, for work that rests in proportion to that.
type Cost struct{ last atomic.Int64 }

// After notes a round, and returns the shorter of the last two. One stall of the process would
// otherwise hold the work up for hundreds of times as long.
func (c *Cost) After(took time.Duration) time.Duration {
	return min(took, time.Duration(c.last.Swap(int64(took))))
}
