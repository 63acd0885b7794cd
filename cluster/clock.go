package cluster

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// clockTolerance is how far a clock may be from the others before it counts as wrong.
	clockTolerance = time.Second
	// clockNoise is the least correction that is made to a time that was taken from other nodes.
	clockNoise = 50 * time.Millisecond
	// readingLife is how long the reading of a silent node's clock counts.
	readingLife = 10 * time.Second
)

// clock is the cluster's time: that of this machine while it agrees with a majority of the nodes,
// and otherwise the majority's. It runs on the monotonic clock, so a jump of the wall clock has no
// effect before it was compared. docs/design/cluster.md#clocks has the reasons.
type clock struct {
	self   string
	wall   func(time.Time) int64 // Unix ns; tests make it wrong
	anchor atomic.Pointer[anchor]

	mu        sync.Mutex
	readings  map[string]reading       // of the other nodes
	offsets   map[string]time.Duration // of the machines' clocks from the majority's, by node
	agreed    bool                     // a majority has agreed on the time, now or earlier
	corrected bool                     // the time is not this machine's
}

// anchor says what the cluster's time was at a moment of the local monotonic clock.
type anchor struct{ local, time time.Time }

// clockReport is what a node says of its time.
type clockReport struct {
	Node   string `json:"node"`
	Wall   int64  `json:"wall"` // of its machine, Unix ns
	Time   int64  `json:"time"` // that it uses
	Agreed bool   `json:"agreed"`
}

// reading is a report that was made at an unknown moment of a round trip.
type reading struct {
	clockReport
	asked, answered time.Time
}

// ahead returns the least amount by which a time in the report can be ahead of base at the moment
// now. A slow answer therefore never looks like a wrong clock.
func (r reading) ahead(reported int64, base, now time.Time) time.Duration {
	difference := time.Duration(reported - base.UnixNano())
	return min(max(0, difference+now.Sub(r.answered)), difference+now.Sub(r.asked))
}

func newClock(self string, wall func(time.Time) int64) *clock {
	c := &clock{self: self, wall: wall, readings: map[string]reading{}}
	c.useOwn(time.Now())
	return c
}

func (c *clock) now() time.Time {
	a := c.anchor.Load()
	return a.time.Add(time.Since(a.local))
}

func (c *clock) useOwn(now time.Time) {
	c.anchor.Store(&anchor{now, now.Add(time.Duration(c.wall(now) - now.UnixNano()))})
}

func (c *clock) report() clockReport {
	c.mu.Lock()
	defer c.mu.Unlock()
	return clockReport{c.self, c.wall(time.Now()), c.now().UnixNano(), c.agreed}
}

func (c *clock) note(r reading) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readings[r.Node] = r
}

// compare sets the time from the readings, in a cluster of so many nodes.
func (c *clock) compare(nodes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, a := time.Now(), c.anchor.Load()
	current := a.time.Add(now.Sub(a.local))
	own := time.Duration(c.wall(now) - current.UnixNano())
	offsets := map[string]time.Duration{c.self: own}
	maps.DeleteFunc(c.readings, func(_ string, r reading) bool { return now.Sub(r.answered) > readingLife })
	for name, r := range c.readings {
		offsets[name] = r.ahead(r.Wall, current, now)
	}
	right := c.choose(slices.Sorted(maps.Values(offsets)), nodes, current, now)
	for name := range offsets {
		offsets[name] -= right
	}
	limit := clockTolerance
	if c.corrected {
		limit /= 2 // a clock that is just at the limit must not move the time back and forth
	}
	if c.offsets, c.corrected = offsets, (own-right).Abs() > limit; !c.corrected {
		right = own
	}
	// Add also moves the monotonic reading of a time, and with it the timeouts that are running.
	// That is avoided for as long as this machine's clock has always been used.
	if !c.corrected && a.time.Sub(a.local) == 0 {
		c.useOwn(now)
	} else if right.Abs() > clockNoise {
		c.anchor.Store(&anchor{now, current.Add(right)})
	}
}

// choose returns by how much the right time is ahead of the current one. offsets are those of the
// machines' clocks, sorted.
func (c *clock) choose(offsets []time.Duration, nodes int, current, now time.Time) time.Duration {
	median, near := offsets[(len(offsets)-1)/2], 0
	for _, o := range offsets {
		if (o - median).Abs() <= clockTolerance {
			near++
		}
	}
	if 2*near > max(nodes, len(offsets), 2) {
		c.agreed = true
		return median
	}
	if c.agreed {
		return 0
	}
	for _, r := range c.readings {
		if r.Agreed {
			c.agreed = true
			return r.ahead(r.Time, current, now)
		}
	}
	return offsets[0] // with the earliest clock, nothing expires too soon
}

// offset returns how far the clock of a node's machine is ahead of the majority's.
func (c *clock) offset(node string) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.offsets[node]
}

// wrong returns the nodes whose clocks are wrong, by name.
func (c *clock) wrong() (nodes []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, offset := range c.offsets {
		if offset.Abs() > clockTolerance {
			nodes = append(nodes, name)
		}
	}
	slices.Sort(nodes)
	return nodes
}
