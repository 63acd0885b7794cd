package stats

import (
	"math/bits"

	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// capacitySamples is the number of samples over which the capacity of consumers is measured.
const capacitySamples = 12

// capacity holds a queue's latest samples since it has had consumers. Sampling adds no cost to
// deliveries, unlike a clock in the dispatcher.
type capacity struct {
	samples      int
	hadFreeSpace uint // one bit per sample, with the latest in the lowest bit
}

// with adds a sample. A queue with consumers has ready messages only while none of its consumers
// has capacity.
func (c capacity) with(d queue.Depth) capacity {
	c.samples, c.hadFreeSpace = min(c.samples+1, capacitySamples), c.hadFreeSpace<<1&(1<<capacitySamples-1)
	if d.Ready == 0 {
		c.hadFreeSpace |= 1
	}
	return c
}

// ConsumerCapacity returns the fraction of recent time in which the consumers of a queue with this
// depth could accept a message immediately. It is 0 without consumers.
func (st *Stats) ConsumerCapacity(id topic.ID, d queue.Depth) float64 {
	if d.Consumers == 0 {
		return 0
	}
	var c capacity
	if totals := st.samples.totals.Load(); totals != nil {
		c = totals.capacities[id]
	}
	c = c.with(d)
	return float64(bits.OnesCount(c.hadFreeSpace)) / float64(c.samples)
}
