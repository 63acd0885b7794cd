package logstore

import "time"

// A sync and the hand-overs around it cost far more processor time than a message. At a moderate
// rate on a fast disk, nearly every message would get a sync of its own. So a log that syncs very
// often tries to sync once in paceInterval, and keeps to that while its rate holds. Clients that
// wait for their confirms lower the rate, which ends the pacing
// (docs/design/log.md#paced-syncs).

const (
	paceInterval = time.Millisecond
	// paceRecords is the size of a group that is worth a sync without waiting for more.
	paceRecords = 32
	// paceSample is the number of unpaced groups from which the rate is taken.
	paceSample = 32
	// paceGroups is the number of paced groups after which the rate is taken again.
	paceGroups = 512
	// paceKeeps is the part of the rate that must remain.
	paceKeeps = 0.9
	// After pacing has lowered the rate, the next try comes later each time, within these bounds.
	paceRestMin, paceRestMax = 16 * time.Millisecond, 4 * time.Second
)

// pacer decides whether a group waits for more records before its sync. It reads no clock.
type pacer struct {
	last    time.Time // when the last group was handed to the writer
	since   time.Time // when the present sample or pacing began
	groups  int       // since then
	records int       // in those groups
	shared  bool      // one of them had several records

	expected float64 // records that paceInterval must bring; 0: groups do not wait
	missing  float64 // records by which the paced groups have fallen short of that

	rest      time.Duration
	restUntil time.Time
}

// holds reports whether a group with so many records may have to wait.
func (p *pacer) holds(records int) bool {
	return p.expected > 0 && records < paceRecords
}

// due returns when a group that the pacer holds is handed over.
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

// sampled begins pacing if that would at least halve the syncs. A lone publisher that waits for
// each confirm has at most one record in a group.
func (p *pacer) sampled() {
	intervals := float64(p.last.Sub(p.since)) / float64(paceInterval)
	often := intervals > 0 && intervals <= paceSample/2
	if often && p.shared && p.last.After(p.restUntil) {
		if rate := float64(p.records) / intervals; rate >= 2 && rate < paceRecords {
			p.restart(paceKeeps * rate)
			return
		}
	}
	p.restart(0)
}

// judge ends the pacing if the rate has fallen, or has to be taken again.
func (p *pacer) judge(took time.Duration, records int) {
	intervals := float64(took) / float64(paceInterval)
	// Records come at random times, so a surplus counts against a later lack, within a bound.
	p.missing = max(p.missing+p.expected*intervals-float64(records), -8*p.expected)
	switch {
	case took > 8*paceInterval: // the clients or the disk have paused, which is not the pacer's doing
		p.restart(0)
	case p.missing > 4*p.expected:
		p.rest = min(max(2*p.rest, paceRestMin), paceRestMax)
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
	case <-o.s.intake.kick:
		return false
	}
}
