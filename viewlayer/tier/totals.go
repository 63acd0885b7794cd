package tier

import (
	"sync"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

// totalsAgePerObject is how long the cached totals stay valid for each entry of the manifest. It is
// many times the cost of counting an entry. A short manifest is thus always recounted, and one with
// a million entries at most every 20 s, however often the metrics are scraped.
const totalsAgePerObject = 20 * time.Microsecond

type keptTotals struct {
	mu     sync.Mutex // held during a count, so that concurrent callers share the result
	totals logstore.ObjectTotals
	at     time.Time
}

// Totals returns the sums of the manifest. Those of a long manifest may be some seconds old.
func (o *Owner) Totals() logstore.ObjectTotals {
	k := &o.kept
	k.mu.Lock()
	defer k.mu.Unlock()
	ageMax := time.Duration(k.totals.Live+k.totals.Dead) * totalsAgePerObject
	if age := o.opts.Now().Sub(k.at); age < 0 || age >= ageMax {
		k.totals = o.store.CountAllObjects()
		k.at = o.opts.Now()
	}
	return k.totals
}
