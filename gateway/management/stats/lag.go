package stats

import (
	"cmp"
	"slices"
	"time"
)

const (
	// trendSamples is the number of samples in the short window for detecting a trend: one minute.
	trendSamples = 12
	// behindLeast is the minimum backlog, measured in time at its topics' rate, from which a group
	// counts as behind. It applies to the backlog's lowest point. Clients commit every 5 s by default,
	// so a group that keeps up stays below it.
	behindLeast = 10 * time.Second
)

// lagSample is a group's state at one time, summed over its partitions.
type lagSample struct{ lag, end int64 }

// lagSeries is a group's samples, a SampleStep apart and the oldest first.
type lagSeries []lagSample

// growth returns how fast the group's lag grows in records per second, or 0 if it does not grow. A
// topic with only occasional messages shows no trend within a minute. The whole series then
// decides, but only while the lag keeps rising, because the series also holds growth that has
// ended.
func (s lagSeries) growth() float64 {
	rate, isBehind := s[max(len(s)-trendSamples, 0):].trend()
	if rate == 0 && s.keepsRising() {
		rate, isBehind = s.trend()
	}
	if rate <= 0 || !isBehind {
		return 0
	}
	return rate
}

// keepsRising reports whether the lag still reaches new highs at its own pace. The wait for the
// next high may be twice the longest wait between two earlier ones, because producers are
// irregular.
func (s lagSeries) keepsRising() bool {
	lastHigh, longestWait := 0, 0
	for i := range s {
		if s[i].lag > s[lastHigh].lag {
			if lastHigh > 0 { // the first sample is only the start of the series, and not a high
				longestWait = max(longestWait, i-lastHigh)
			}
			lastHigh = i
		}
	}
	return len(s)-1-lastHigh <= 2*longestWait
}

// trend compares the lowest lags of the two halves of the series. The lag of a healthy group rises
// between two commits too, and only its lows stay level.
func (s lagSeries) trend() (perSecond float64, isBehind bool) {
	half := len(s) / 2
	if half < 2 {
		return 0, false
	}
	lowest := func(part lagSeries) float64 {
		return float64(slices.MinFunc(part, func(a, b lagSample) int { return cmp.Compare(a.lag, b.lag) }).lag)
	}
	older, newer, step := lowest(s[:half]), lowest(s[half:]), SampleStep.Seconds()
	arriving := float64(s[len(s)-1].end-s[0].end) / (step * float64(len(s)-1))
	return (newer - older) / (step * float64(half)), newer > arriving*behindLeast.Seconds()
}

// with returns the series extended by some steps, which all have the given sample.
func (s lagSeries) with(sample lagSample, steps int) lagSeries {
	for range min(steps, HistoryMax) {
		s = append(slices.Delete(s, 0, max(len(s)+1-HistoryMax, 0)), sample)
	}
	return s
}

// hasMoved reports whether the group or its topics have advanced within the series.
func (s lagSeries) hasMoved() bool { return s[0] != s[len(s)-1] }
