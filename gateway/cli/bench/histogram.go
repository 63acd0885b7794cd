package bench

import (
	"math/bits"
	"time"
)

// Histogram counts durations in buckets whose width is at most 1/128 of their value, from 1 ns to
// about 73 minutes; longer durations go into the last bucket. The zero value is an empty histogram.
// It is not safe for concurrent use.
type Histogram struct {
	count   uint64
	max     time.Duration
	buckets [histogramOctaves * histogramSteps]uint64
}

const (
	histogramBits    = 7
	histogramSteps   = 1 << histogramBits // buckets per power of two; smaller values have one bucket each
	histogramOctaves = 36
	histogramMost    = 1<<(histogramBits+histogramOctaves-1) - 1
)

// bucketOf returns the bucket of a value, which must be at most histogramMost.
func bucketOf(v uint64) int {
	if v < histogramSteps {
		return int(v)
	}
	octave := bits.Len64(v) - histogramBits
	return octave*histogramSteps + int(v>>(octave-1)) - histogramSteps
}

// topOf returns the largest value of a bucket.
func topOf(bucket int) uint64 {
	octave, step := bucket/histogramSteps, uint64(bucket%histogramSteps)
	if octave == 0 {
		return step
	}
	return (step+histogramSteps+1)<<(octave-1) - 1
}

// Add records a duration. A negative duration counts as 0.
func (h *Histogram) Add(d time.Duration) { h.addMany(d, 1) }

func (h *Histogram) addMany(d time.Duration, n int) {
	d = max(d, 0)
	h.max = max(h.max, d)
	h.count += uint64(n)
	h.buckets[bucketOf(min(uint64(d), histogramMost))] += uint64(n)
}

// Merge adds the counts of other to the histogram.
func (h *Histogram) Merge(other *Histogram) {
	h.max = max(h.max, other.max)
	h.count += other.count
	for i, n := range &other.buckets {
		h.buckets[i] += n
	}
}

// Quantile returns the q-quantile (q is from 0 to 1), overestimated by at most 1/128. It returns 0
// for an empty histogram.
func (h *Histogram) Quantile(q float64) time.Duration {
	if h.count == 0 {
		return 0
	}
	rank := min(max(uint64(q*float64(h.count)+0.5), 1), h.count)
	for i, n := range &h.buckets {
		if n >= rank {
			return min(time.Duration(topOf(i)), h.max)
		}
		rank -= n
	}
	return h.max
}

// Latency is the summary of a histogram, in seconds.
type Latency struct {
	P50  float64 `json:"p50_s"`
	P99  float64 `json:"p99_s"`
	P999 float64 `json:"p999_s"`
	Max  float64 `json:"max_s"`
}

// Latency returns the histogram's summary.
func (h *Histogram) Latency() Latency {
	return Latency{
		P50: h.Quantile(0.5).Seconds(), P99: h.Quantile(0.99).Seconds(), P999: h.Quantile(0.999).Seconds(), Max: h.max.Seconds(),
	}
}
