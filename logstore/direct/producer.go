package direct

import "time"

// No protocol reveals a producer's limit on unconfirmed data, and a producer at that limit looks
// like an idle one. So the node alternates between two phases, and compares the producer's rates.
// In a check, writes go through the log, and any backlog drains. In a run, they wait for uploads.
// The unit of time is a wait: a pack's linger plus its upload.

const (
	// A run has runFirst writes, and grows by that factor after each check that finds no backlog.
	// runMax bounds a backlog. The checks between such runs take about 4 % of the bytes.
	runFirst = 4
	runMax   = 64
	// tolerance is how much faster a producer may be in a check than in the run before. Batches are
	// coarse, so the rates of short times differ.
	tolerance = 1.25
	// A check continues while the producer is faster, and doubles its measuring time. After
	// throttledAfter measurements, the producer counts as throttled, and its next run is short.
	throttledAfter = 3
	// retryAfter is the maximum length of a check, in waits. It costs a throttled producer about 3 %.
	retryAfter = 128
	// runTime ends a run sooner if the waits are long, well before a producer's messages time out.
	runTime = 20 * time.Second
	// A producer that sends one request per partition needs a few waits for its batches to grow. So a
	// run is extended while its writes grow by this factor in two steps, up to stretchMax times, and
	// by at most a quarter of runTime.
	growth     = 1.1
	stretchMax = 4
	// A backlog makes writes large, so large writes also get a check after largeFirst of them. If
	// waits are long, the check comes after runFirst writes that have taken largeTime.
	largeFirst = 16
	largeTime  = 2 * time.Second
	// mixedFor is how long a producer's smaller writes stay local after one to another topic.
	mixedFor = 10 * time.Second
	// lateAgainAfter is how long a producer's writes stay local after an upload was too late for it.
	lateAgainAfter = 10 * time.Second
)

// Producer tracks the sequential writes of one connection. It takes two words until the node must
// measure the connection's rate. The methods accept nil.
type Producer struct {
	// Patience, unless it is 0, is the longest time for which a write may wait for its pack.
	Patience time.Duration

	pace *pace
}

// delays holds this node's current write latencies.
type delays struct {
	wait        time.Duration // for a pack
	commit      time.Duration // of batches in the replicated log
	isLogSlower bool          // see logTimes.isSlowerThan
}

type pace struct {
	// A write carries what was produced since the previous write, so a measurement starts at one write
	// and counts the following ones.
	since, last   time.Time
	bytes, writes int
	sizes         [4]int // of the last writes, the newest first

	run       int           // writes of the last run
	left      int           // writes of this run; 0 during a check
	idle      time.Duration // between a commit and the next write, in the last check
	ceiling   float64       // bytes a second, in the last run
	retryAt   time.Time
	faster    int // measurements of this check that were above the ceiling
	stretches int // of this run

	large       int // writes that were not checked
	checksLarge bool

	wroteOther bool
	mixedUntil time.Time
	lateUntil  time.Time
	waits      bool // the last write was meant for a pack
}

// NoteOther records a write to a topic that is not direct. Confirms are ordered, so that topic's
// confirms would also wait for uploads.
func (p *Producer) NoteOther() {
	if p != nil && p.pace != nil {
		p.pace.wroteOther = true
	}
}

// Restart discards the producer's measured rate, after a write that another rule has routed.
func (p *Producer) Restart() {
	if p != nil && p.pace != nil {
		*p.pace = pace{wroteOther: p.pace.wroteOther, mixedUntil: p.pace.mixedUntil, lateUntil: p.pace.lateUntil}
	}
}

// NoteLate says that a write has waited for its pack as long as Patience allows.
func (p *Producer) NoteLate(now time.Time) {
	if p != nil {
		p.paced().lateUntil = now.Add(lateAgainAfter)
	}
}

func (p *Producer) isLate(now time.Time) bool {
	return p != nil && p.pace != nil && now.Before(p.pace.lateUntil)
}

// HasWaited reports whether the last write waited for a pack, and clears that flag. Producers that
// write only large messages are not tracked.
func (p *Producer) HasWaited() (has bool) {
	if p != nil && p.pace != nil {
		has, p.pace.waits = p.pace.waits, false
	}
	return has
}

func (p *Producer) noteWay(way Way) {
	if p != nil && p.pace != nil {
		p.pace.waits = way == Uploaded
	}
}

func (p *Producer) noteLargeMessages(now time.Time, bytes int) {
	if p != nil && p.pace != nil {
		p.pace.count(now, bytes)
	}
}

func (p *Producer) paced() *pace {
	if p.pace == nil {
		p.pace = new(pace)
	}
	return p.pace
}

func (p *Producer) chooseLarge(now time.Time, bytes int, d delays) Way {
	s := p.paced()
	if s.checksLarge {
		return s.choose(now, bytes, d)
	}
	s.count(now, bytes)
	if s.large++; s.large >= min(max(int(largeTime/d.wait), runFirst), largeFirst) {
		s.checksLarge, s.left = true, runFirst // this run measures the ceiling for the first check
		s.measureFrom(now)
	}
	return Uploaded
}

func (p *Producer) chooseSmall(now time.Time, bytes int, d delays) Way {
	s := p.paced()
	if s.wroteOther {
		s.wroteOther, s.mixedUntil = false, now.Add(mixedFor)
	}
	if now.Before(s.mixedUntil) {
		p.Restart()
		return Mixed
	}
	return s.choose(now, bytes, d)
}

func (s *pace) choose(now time.Time, bytes int, d delays) Way {
	pause := now.Sub(s.last)
	s.count(now, bytes)
	switch {
	case d.isLogSlower: // this counts as a long run, whose last writes will measure the ceiling
		s.run, s.left = runMax, runFirst
		s.measureFrom(now)
	case s.since.IsZero():
		s.measureFrom(now)
	case s.left > 0:
		s.continueRun(now, pause, d.wait)
	default:
		s.continueCheck(now, d)
	}
	if s.left > 0 {
		return Uploaded
	}
	return Throttling
}

func (s *pace) count(now time.Time, bytes int) {
	s.last, s.bytes, s.writes = now, s.bytes+bytes, s.writes+1
	s.sizes = [4]int{bytes, s.sizes[0], s.sizes[1], s.sizes[2]}
}

func (s *pace) measureFrom(now time.Time) { s.since, s.bytes, s.writes = now, 0, 0 }

func (s *pace) rate(now time.Time) float64 {
	return float64(s.bytes) / max(now.Sub(s.since), 1).Seconds()
}

func (s *pace) continueRun(now time.Time, pause, wait time.Duration) {
	most := int(runTime / wait)
	s.left = min(s.left-1, most)
	if 2*pause < s.idle { // a burst has begun, so the last check is outdated
		s.left = min(s.left, runFirst)
	}
	if s.left > 0 {
		return
	}
	newer, older := s.sizes[0]+s.sizes[1], s.sizes[2]+s.sizes[3]
	s.bytes = max(s.bytes, s.writes*(newer+older)/len(s.sizes)) // the first writes were still growing
	s.ceiling, s.retryAt, s.faster = s.rate(now), now.Add(retryAfter*wait), 0
	if float64(newer) > growth*float64(older) && s.stretches < min(stretchMax, most/4/runFirst) {
		s.left, s.stretches = runFirst, s.stretches+1
	} else {
		s.stretches = 0
	}
	s.measureFrom(now)
}

func (s *pace) continueCheck(now time.Time, d delays) {
	elapsed := now.Sub(s.since)
	if elapsed < d.wait<<s.faster {
		return
	}
	// A producer cannot fall behind if an upload fits between two of its writes.
	interval := elapsed / time.Duration(s.writes)
	s.idle = interval - d.commit
	switch {
	case interval < d.wait && s.rate(now) > tolerance*s.ceiling && now.Before(s.retryAt):
		s.faster = min(s.faster+1, throttledAfter)
	case s.run == 0 || s.faster == throttledAfter:
		s.run, s.left = runFirst, runFirst
	default:
		s.run = min(runFirst*s.run, runMax)
		s.left = s.run
	}
	s.measureFrom(now)
}
