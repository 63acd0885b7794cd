package tier

import (
	"testing"
	"time"
)

func TestTotalsAreKeptLongerTheMoreObjectsThereAre(t *testing.T) {
	s := newSite(t)
	c := s.newLog()
	now := c.opts.Now()
	c.opts.Now = func() time.Time { return now }
	expect := func(after time.Duration, live, dead int) {
		t.Helper()
		now = now.Add(after)
		if got := c.Totals(); got.Live != live || got.Dead != dead {
			t.Errorf("got %+v, want %d live and %d dead objects", got, live, dead)
		}
	}
	expect(0, 0, 0)
	first, second := c.upload(), c.upload()
	expect(0, 2, 0)
	c.kill(first)
	expect(totalsAgePerObject, 2, 0)
	expect(totalsAgePerObject, 1, 1)
	c.kill(second)
	expect(-time.Hour, 0, 2) // the clock is set back
}
