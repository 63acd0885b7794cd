package logstore

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestASegmentDrainsWhileSteadyDeletionsWillSoonEmptyIt(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		rounds int
		each   uint64
		gap    time.Duration
		rest   time.Duration
		want   bool
	}{
		"a backlog":             {50, 100, 100 * time.Millisecond, 0, true},
		"one large deletion":    {1, 5000, 0, 0, false},
		"deletions that ended":  {50, 100, 100 * time.Millisecond, settleTime, false},
		"deletions with pauses": {5, 1000, settleTime, 0, false},
		"a trickle":             {500, 10, time.Second, 0, false},
	} {
		var d drain
		live, now := uint64(10000), time.Now()
		for range c.rounds {
			now = now.Add(c.gap)
			d.note(live, now)
			live -= c.each
		}
		if got := d.endsWithin(time.Minute, live, now.Add(c.rest)); got != c.want {
			t.Errorf("%s: draining is %v", name, got)
		}
	}
}

func TestADrainingSegmentIsCopiedOnlyWhenTheDeletionsHaveStopped(t *testing.T) {
	t.Parallel()
	s := openMem(t, vfs.NewMem(), func(o *Options) { o.SegmentBytes, o.drainHorizon = 1<<20, time.Hour })
	defer mustClose(t, s)
	const records = 20
	sh := newShard(t, s, "q")
	for range records {
		mustCommit(t, s, AppendBatch(sh, batchOf(1, strings.Repeat("x", 10<<10))))
	}
	s.sealActive()
	await(t, func() bool { return s.Stats().LiveBytes > 0 && s.Stats().Segments == 1 })
	if err := errors.Join(s.Checkpoint(), s.Checkpoint()); err != nil {
		t.Fatal(err)
	}
	awaitCleaning(t, s)
	began := time.Now()
	for _, first := range []int64{1, 2, 3, records * 3 / 4} {
		mustCommit(t, s, TrimBefore(sh, first))
		awaitCleaning(t, s)
	}
	await(t, func() bool { return s.Stats().RewrittenSegments > 0 })
	if took := time.Since(began); took < settleTime {
		t.Errorf("the segment was copied after %v", took)
	}
}
