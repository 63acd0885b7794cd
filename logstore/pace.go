package logstore

import "time"

// A sync and its goroutine handoffs cost far more CPU than a message. At moderate rates on a fast
// disk, nearly every message would get its own sync. A log that syncs very often therefore limits
// itself to one sync per paceInterval, as long as throughput holds. If clients wait for confirms,
// throughput drops and pacing stops (docs/internals/log.md#fsync-pacing).

const (
	paceInterval = time.Millisecond
	// paceRecords is the size of a group that is worth a sync without waiting for more.
	paceRecords = 32
	// paceSample is the number of unpaced groups over which throughput is measured.
	paceSample = 32
	// paceGroups is the number of paced groups after which throughput is measured again.
	paceGroups = 512
	// paceMinThroughput is the fraction of unpaced throughput that pacing must sustain.
	paceMinThroughput = 0.9
	// These bound the exponential backoff after pacing has reduced throughput.
	paceBackoffMin, paceBackoffMax = 16 * time.Millisecond, 4 * time.Second
)

// pacer decides whether a group waits for more records before its sync. It reads no clock.
type pacer struct {
	last    time.Time // when the last group was handed to the writer
	since   time.Time // when the present sample or pacing began
	groups  int       // groups in the current period
	records int       // records in the current period
	shared  bool      // a group in this period had several records

	expected float64 // records required per paceInterval; 0 if not pacing
	missing  float64 // cumulative shortfall against expected

	rest      time.Duration
	restUntil time.Time
}

// holds reports whether a group with this many records may have to wait.
func (p *pacer) holds(records int) bool {
	return p.expected > 0 && records < paceRecords
}

// due returns when a delayed group must be submitted.
func (p *pacer) due() time.Time { return p.last.Add(paceInterval) }

// note updates the pacer's measurements with a group that is handed over for a sync.
func (p *pacer) note(now time.Time, records int) {
	took := now.Sub(p.last)
	p.last = now
	p.groups++
	p.records += records
	p.shared = p.shared || records > 1
	if p.expected > 0 {
		p.judge(took, records)
	} else if p.groups == paceSample {
		p.sampled()
	}
}

// sampled begins pacing if that would at least halve the syncs. It never paces a single publisher
// that waits for each confirm, whose groups have at most one record.
func (p *pacer) sampled() {
	intervals := float64(p.last.Sub(p.since)) / float64(paceInterval)
	often := intervals > 0 && intervals <= paceSample/2
	if often && p.shared && p.last.After(p.restUntil) {
		if rate := float64(p.records) / intervals; rate >= 2 && rate < paceRecords {
			p.restart(paceMinThroughput * rate)
			return
		}
	}
	p.restart(0)
}

// judge stops pacing if throughput has dropped or is due to be measured again.
func (p *pacer) judge(took time.Duration, records int) {
	intervals := float64(took) / float64(paceInterval)
	// Records arrive at random times, so a bounded surplus may offset a later shortfall.
	p.missing = max(p.missing+p.expected*intervals-float64(records), -8*p.expected)
	switch {
	case took > 8*paceInterval: // the clients or the disk stalled; pacing is not the cause
		p.restart(0)
	case p.missing > 4*p.expected:
		p.rest = min(max(2*p.rest, paceBackoffMin), paceBackoffMax)
		p.restUntil = p.last.Add(p.rest)
		p.restart(0)
	case p.groups == paceGroups:
		p.rest = 0
		p.restart(0)
	}
}

func (p *pacer) restart(expected float64) {
	p.since, p.groups, p.records, p.shared = p.last, 0, 0, false
	p.expected, p.missing = expected, 0
}

// isPaced reports whether the group's sync waits for the pacer.
func (o *orderer) isPaced() bool {
	g := o.g
	return g.sync && !g.force && len(g.buf) < o.s.opts.aheadBytes && o.pace.holds(g.records)
}

// awaitPace waits until the group is due. It reports false if a request has come first.
func (o *orderer) awaitPace() bool {
	wait := time.Until(o.pace.due())
	if wait <= 0 {
		return true
	}
	if o.paceTimer == nil {
		o.paceTimer = time.NewTimer(wait)
	} else {
		o.paceTimer.Reset(wait)
	}
	select {
	case <-o.paceTimer.C:
		return true
	case <-o.s.submitQueue.kick:
		return false
	}
}
