package tier

import (
	"sync"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

// totalsAgePerObject is how long each entry of the manifest lets its totals be used again. It is
// many times what counting an entry takes. So a short manifest is always counted again, and one of
// a million entries every 20 s at most, however often the metrics are scraped.
const totalsAgePerObject = 20 * time.Microsecond

type keptTotals struct {
	mu     sync.Mutex // is held during a count, so that those who ask meanwhile share it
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
