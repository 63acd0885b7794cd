package amqpconn

import (
	"container/list"
	"slices"
	"sync/atomic"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/quota"
)

// Consumer holds the credit of one consumer. A protocol's queue.Sink embeds it, and sets the
// exported fields before it passes the sink to the queue.
type Consumer struct {
	NoAck bool
	Limit int                            // the consumer's prefetch; 0 means no limit
	Queue atomic.Pointer[queue.Consumer] // nil until Consume has returned

	starved bool // the consumer is in Conn.starved; that list's lock guards this field

	// The consumer's ledger guards these fields.
	ready  bool          // the client knows of the consumer
	used   int           // reserved and unacknowledged deliveries, which count against Limit
	full   bool          // the consumer was refused credit because of its own prefetch
	inLine *list.Element // the consumer's entry in the ledger's waiting list
}

// Wake makes the queue ask for credit again.
func (c *Consumer) Wake() {
	if q := c.Queue.Load(); q != nil {
		q.Wake()
	}
}

// Portion returns how many deliveries of a given size fit in the writer and the quota. If it
// returns 0, Drained later wakes the consumer.
func (c *Conn) Portion(to *Consumer, size int) int {
	if pause := c.Meter.Pause(quota.Fetch); pause > 0 {
		c.starve(to)
		c.Meter.Remind(pause, c.Drained)
		return 0
	}
	space := c.out.FreeSpace()
	if space <= 0 {
		c.starve(to)
		// Check again, because space may have become free before the consumer was listed, and nothing
		// would wake it.
		if space = c.out.FreeSpace(); space <= 0 {
			return 0
		}
	}
	return 1 + c.Meter.Portion(quota.Fetch, space)/size
}

func (c *Conn) starve(to *Consumer) {
	c.starving.Lock()
	defer c.starving.Unlock()
	if !to.starved {
		to.starved = true
		c.starved = append(c.starved, to)
	}
}

// Forget removes an ended consumer from those that Drained wakes.
func (c *Conn) Forget(ended *Consumer) {
	c.starving.Lock()
	defer c.starving.Unlock()
	if ended.starved {
		ended.starved = false
		c.starved = slices.DeleteFunc(c.starved, func(other *Consumer) bool { return other == ended })
	}
}

// Drained wakes the consumers that Portion has refused. The writer calls it when it has room again.
func (c *Conn) Drained() {
	c.starving.Lock()
	woken := c.starved
	c.starved = nil
	for _, to := range woken {
		to.starved = false
	}
	c.starving.Unlock()
	wake(woken)
}

// cancelledAtOnce bounds the goroutines that cancel consumers.
const cancelledAtOnce = 64

// CancelBeforeClose cancels consumers whose holders are about to be closed. It cancels many
// concurrently, because each needs a round trip to the other nodes. If their settlements could not
// be flushed, they are removed together with their holders. A failure is logged, and the sweep
// cleans up.
func (c *Conn) CancelBeforeClose(all []*queue.Consumer, flushErr error) {
	logstore.InParallel(nil, cancelledAtOnce, len(all), func(i int) {
		var err error
		if flushErr == nil {
			err = all[i].CancelBeforeClose(c.Waits)
		} else {
			err = all[i].CancelAfter(c.Waits, func() error { return flushErr })
		}
		if err != nil {
			c.o.Log.Infof("connection %s: cancelling a consumer of '%s': %v", c.Name, all[i].Queue().Topic().Name, err)
		}
	})
}
