package schema

import (
	"fmt"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

func TestIDsAfterARestoreAreNew(t *testing.T) {
	t.Parallel()
	given := map[int]bool{}
	register := func(f *fixture) {
		for range 3 {
			name := fmt.Sprint("f", len(given))
			id := f.add(name, avroRecord(`{"name":"`+name+`","type":"int"}`)).ID
			if given[id] {
				t.Fatalf("the id %d is given out again", id)
			}
			given[id] = true
		}
	}
	register(open(t, logstore.Options{}))
	// Each store stands for the same empty backup. The first clock is unset, and the last is far
	// ahead.
	later := floorEpoch.AddDate(1, 0, 0)
	for _, now := range []time.Time{time.Unix(0, 0), later, later.Add(time.Minute), later.AddDate(200, 0, 0)} {
		f := open(t, logstore.Options{})
		f.r.Now = func() time.Time { return now }
		f.must(f.r.SkipLostIDs(t.Context()))
		register(f)
	}
}
