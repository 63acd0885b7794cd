package sim

import (
	"cmp"
	"time"
)

// Costs are exact times for all hosts, by which a test can count what an operation waits for.
// A field that is 0 leaves its time random and short.
type Costs struct {
	Sync   time.Duration
	Packet time.Duration // one way
}

var costs Costs // under mu

// SetCosts applies to the syncs and packets that begin from now on.
func SetCosts(c Costs) {
	mu.Lock()
	defer mu.Unlock()
	costs = c
}

// syncTime returns how long a sound disk takes for a sync. The caller has mu.
func syncTime() time.Duration {
	return cmp.Or(costs.Sync, between(200*time.Microsecond, 1200*time.Microsecond))
}

// packetTime returns how long a packet is on its way. The caller has mu.
func packetTime() time.Duration { return cmp.Or(costs.Packet, latency()) }
