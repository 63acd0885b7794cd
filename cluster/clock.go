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
	// clockNoise is the smallest adjustment applied to a time adopted from other nodes.
	clockNoise = 50 * time.Millisecond
	// readingTTL is how long a reading of another node's clock stays valid.
	readingTTL = 10 * time.Second
)

// clock provides the cluster's time. It uses this machine's clock while that agrees with a majority
// of the nodes, and otherwise the majority's time. It advances with the monotonic clock, so a wall
// clock jump has no effect until it has been compared. See docs/internals/cluster.md#clocks.
type clock struct {
	self   string
	wall   func(time.Time) int64 // wall clock in Unix ns; tests inject skew
	anchor atomic.Pointer[anchor]

	mu        sync.Mutex
	readings  map[string]reading       // latest reading from each other node
	offsets   map[string]time.Duration // each node's skew from the majority
	agreed    bool                     // a majority has agreed on the time, now or earlier
	corrected bool                     // the majority's time is used instead of the local clock
}

// anchor maps an instant of the local monotonic clock to the cluster's time.
type anchor struct{ local, time time.Time }

// clockReport is a node's response to a time request.
type clockReport struct {
	Node   string `json:"node"`
	Wall   int64  `json:"wall"` // the machine's wall clock, in Unix ns
	Time   int64  `json:"time"` // the cluster time that the node uses
	Agreed bool   `json:"agreed"`
}

// reading is a clock report, generated at some point between asked and answered.
type reading struct {
	clockReport
	asked, answered time.Time
}

// ahead returns how far a reported time is ahead of base at the instant now. It picks the smallest
// skew consistent with the round trip, so a slow response never looks like a wrong clock.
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

// compare updates the cluster time from the readings. nodes is the cluster's size.
func (c *clock) compare(nodes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, a := time.Now(), c.anchor.Load()
	current := a.time.Add(now.Sub(a.local))
	own := time.Duration(c.wall(now) - current.UnixNano())
	offsets := map[string]time.Duration{c.self: own}
	maps.DeleteFunc(c.readings, func(_ string, r reading) bool { return now.Sub(r.answered) > readingTTL })
	for name, r := range c.readings {
		offsets[name] = r.ahead(r.Wall, current, now)
	}
	right := c.choose(slices.Sorted(maps.Values(offsets)), nodes, current, now)
	for name := range offsets {
		offsets[name] -= right
	}
	limit := clockTolerance
	if c.corrected {
		limit /= 2 // hysteresis, so that a clock near the limit does not flap
	}
	if c.offsets, c.corrected = offsets, (own-right).Abs() > limit; !c.corrected {
		right = own
	}
	// Time.Add also shifts the monotonic reading, which affects running timeouts. Avoid that if the
	// time has never been corrected.
	if !c.corrected && a.time.Sub(a.local) == 0 {
		c.useOwn(now)
	} else if right.Abs() > clockNoise {
		c.anchor.Store(&anchor{now, current.Add(right)})
	}
}

// choose returns the correction to apply to the current time. offsets holds the sorted skews of the
// machines' clocks.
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

// wrong returns the sorted names of the nodes whose skew exceeds clockTolerance.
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
