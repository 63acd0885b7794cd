// Package timing measures durations for metrics. A measurement costs two monotonic clock reads and
// at most two atomic additions, so measure per batch rather than per record.
package timing

import (
	"sync/atomic"
	"time"
)

// Instant is a reading of the monotonic clock.
type Instant time.Duration

var origin = time.Now()

// Now reads the clock. It costs half as much as time.Now, which reads the wall clock too.
func Now() Instant { return Instant(time.Since(origin)) }

// Elapsed returns the time since the instant.
func (i Instant) Elapsed() time.Duration { return time.Duration(Now() - i) }

// Total is a sum of durations. The zero value is ready, and any goroutine may use it.
type Total struct{ nanos atomic.Int64 }

// AddSince adds the time since an instant.
func (t *Total) AddSince(began Instant) { t.nanos.Add(int64(began.Elapsed())) }

// Load returns the sum.
func (t *Total) Load() time.Duration { return time.Duration(t.nanos.Load()) }

// Bounds are the upper bounds of a Histogram's buckets. One more bucket counts longer durations.
var Bounds = [...]time.Duration{
	100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond,
	10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond,
	time.Second, 2500 * time.Millisecond, 5 * time.Second, 10 * time.Second,
}

// Histogram counts durations. The zero value is ready, and any goroutine may use it.
type Histogram struct {
	buckets [len(Bounds) + 1]atomic.Uint64
	// The sum is in microseconds. Thousands of messages wait at a time, so nanoseconds would
	// overflow within weeks.
	micros atomic.Uint64
}

// Add counts a duration n times.
func (h *Histogram) Add(d time.Duration, n int) {
	bucket := 0
	for bucket < len(Bounds) && d > Bounds[bucket] {
		bucket++
	}
	h.buckets[bucket].Add(uint64(n))
	h.micros.Add(uint64(d.Microseconds()) * uint64(n))
}

// Counts is a reading of a Histogram.
type Counts struct {
	UpTo    [len(Bounds)]uint64 // cumulative count for each of the Bounds
	All     uint64
	Seconds float64 // the sum of all durations
}

// Counts returns what was added so far.
func (h *Histogram) Counts() (c Counts) {
	for i := range c.UpTo {
		c.All += h.buckets[i].Load()
		c.UpTo[i] = c.All
	}
	c.All += h.buckets[len(Bounds)].Load()
	c.Seconds = float64(h.micros.Load()) / 1e6
	return c
}
