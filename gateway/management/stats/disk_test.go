package stats

import (
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
)

func TestThePartsOfADiskAddUpToItsSize(t *testing.T) {
	t.Parallel()
	f := DiskFiles{Size: 2000, Segments: 1000, Reserves: 50, Replicated: 40, SetAside: 30, Other: 20, Written: 900, SealedLive: 300, OpenMax: 100}
	const free = 500
	// Indexes make the topics' sum too small, and shared batches too large.
	for topics, live := range map[int64]int64{250: 300, 350: 350, 5000: 400} {
		u := f.Use(free, topics)
		if sum := free + u.Topics + u.Dead + u.Replicated + u.Reserves + u.SetAside + u.Other + u.Outside; sum != f.Size || u.Topics != live || u.Reserves != 150 {
			t.Errorf("with topics of %d bytes, the parts are %+v", topics, *u)
		}
	}
}

func TestTheFullestDiskIsNearestToItsAlarm(t *testing.T) {
	t.Parallel()
	reports := []Report{
		{Name: "silent", Err: ErrNotRunning},
		{Name: "small", Node: Node{Disk: logstore.FreeSpace{Free: 100, Min: 10}}},
		{Name: "near", Node: Node{Disk: logstore.FreeSpace{Free: 500, Min: 495}}},
		{Name: "alarmed", Node: Node{Disk: logstore.FreeSpace{Free: 510, Min: 500, Alarm: true}}},
	}
	slices.SortFunc(reports, CompareFreeSpace)
	for i, want := range []string{"alarmed", "near", "small", "silent"} {
		if reports[i].Name != want {
			t.Errorf("%s is in the place of %s", reports[i].Name, want)
		}
	}
}
