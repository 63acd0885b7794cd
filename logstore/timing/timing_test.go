package timing

import (
	"testing"
	"time"
)

func TestHistogramCountsUpToEachBound(t *testing.T) {
	t.Parallel()
	var h Histogram
	h.Add(Bounds[0], 2)
	h.Add(Bounds[0]+time.Microsecond, 1)
	h.Add(time.Minute, 4)
	c := h.Counts()
	if c.UpTo[0] != 2 || c.UpTo[1] != 3 || c.UpTo[len(Bounds)-1] != 3 || c.All != 7 || c.Seconds != 240.000301 {
		t.Errorf("the counts are %+v", c)
	}
}

func TestSumOutlastsYearsOfLoad(t *testing.T) {
	t.Parallel()
	const year, inFlight = 365 * 24 * time.Hour, 100_000
	var h Histogram
	h.Add(year, inFlight)
	if got, want := h.Counts().Seconds, year.Seconds()*inFlight; got != want {
		t.Errorf("the sum is %g s, want %g s", got, want)
	}
}

// BenchmarkMeasurement is what the metrics add to a batch.
func BenchmarkMeasurement(b *testing.B) {
	var h Histogram
	for b.Loop() {
		h.Add(Now().Elapsed(), 1)
	}
}
