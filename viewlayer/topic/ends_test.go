package topic

import (
	"slices"
	"sync"
	"testing"
	"time"
)

func TestEndsAreCountedForTheTopicAndTheCatalog(t *testing.T) {
	t.Parallel()
	c := openCatalog(openStore(t), time.Now)
	orders, err := c.Create(t.Context(), Spec{Name: "orders", Partitions: 1})
	if err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for why := range Reasons {
				orders.End(why, Lost, 2)
				orders.End(why, Kept, 0)
			}
		})
	}
	all.Wait()
	var want []EndCount
	for why := range Reasons {
		if want = append(want, EndCount{why, Lost, 8}); why.String() == "" {
			t.Errorf("reason %d has no name", why)
		}
	}
	c.End(EndRefused, Lost, 1)
	if got := orders.Ends(); !slices.Equal(got, want) {
		t.Errorf("the topic has the ends %v, want %v", got, want)
	}
	want[EndRefused].Messages++
	if got := c.Ends(); !slices.Equal(got, want) {
		t.Errorf("the catalog has the ends %v, want %v", got, want)
	}
}

func TestRecordsEndByRetentionCompactionTruncationAndDeletion(t *testing.T) {
	t.Parallel()
	s := newSwept(t, "cleanup.policy=compact,delete;retention.ms=3600000;segment.ms=1000")
	c := s.catalog()
	sweepAfter := func(d time.Duration) {
		s.now = s.now.Add(d)
		s.must(c.SweepRetention(t.Context(), StandardDefaults))
	}
	s.append("a=1 a=2 a=3 b=1")
	sweepAfter(0)
	sweepAfter(time.Minute)
	sweepAfter(2 * time.Hour)
	s.append("c=1 d=1 e=1 f=1")
	swept, err := c.Find("", "swept")
	s.must(err)
	s.must(c.Truncate(t.Context(), swept, swept.Shards[0], 5))
	s.must(c.Truncate(t.Context(), swept, swept.Shards[0], 5))
	s.must(c.Delete(t.Context(), swept))
	want := []EndCount{{EndRetention, Handled, 2}, {EndCompacted, Handled, 2}, {EndPurged, Dropped, 1}, {EndDeleted, Dropped, 3}}
	if got := c.Ends(); !slices.Equal(got, want) {
		t.Errorf("the ends are %v, want %v", got, want)
	}
}
