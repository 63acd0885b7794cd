package history

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// A check is one question that a rule asks, and is named rule/question.
type check string

const (
	checkArrived   check = "lost/arrived"
	checkRouted    check = "lost/routed"
	checkNamed     check = "lost/named"
	checkCrossed   check = "lost/crossed"
	checkSkipped   check = "lost/skipped"
	checkLeft      check = "lost/left"
	checkHeap      check = "lost/heap"
	checkRetained  check = "lost/retained"
	checkCalled    check = "lost/called"
	checkResult    check = "lost/result"
	checkSwapped   check = "lost/swapped"
	checkLimit     check = "twice/limit"
	checkCounted   check = "ends/counted"
	checkFirst     check = "twice/first"
	checkAcked     check = "twice/acked"
	checkConfirmed check = "twice/confirmed"
	checkSettled   check = "twice/settled"
	checkNoAck     check = "twice/no-ack"
	checkStored    check = "twice/stored"
	checkQoS2      check = "twice/qos2"
	checkCarried   check = "twice/carried"
	checkBody      check = "forged/body"
	checkOffsets   check = "order/offsets"
	checkDelivered check = "order/delivered"
	checkRequeued  check = "order/requeued"
	checkBack      check = "order/back"
	checkPipelined check = "order/pipelined"
	checkCommit    check = "flushed/commit"
	checkProducer  check = "fatal/producer"
	checkDelay     check = "early/delay"
	checkRetry     check = "early/retry"
	checkPaused    check = "early/pause"
	checkDeath     check = "early/death"
	checkFsync     check = "unsynced/waited"
	checkClosed    check = "closed/queue"
	checkEpoch     check = "fenced/epoch"
	checkRival     check = "fenced/producer"
	checkGranted   check = "rights/granted"
	checkWaiting   check = "late/waiting"
	checkWoken     check = "late/woken"
	checkPassed    check = "late/passed"
	checkResumed   check = "stuck/resumed"
	checkGoneOn    check = "stuck/clients"
	checkGone      check = "nodes/gone"
	checkSound     check = "nodes/files"
	checkPacking   check = "packs/resumed"
	checkCollected check = "packs/collected"
)

var checks = []check{
	checkArrived, checkCounted, checkFirst, checkAcked, checkSettled, checkStored, checkQoS2, checkBody, checkOffsets, checkDelivered,
	checkCommit, checkProducer, checkDelay, checkRetry, checkDeath, checkClosed, checkEpoch, checkRival, checkGranted, checkWaiting,
	checkWoken, checkResumed, checkGone, checkSound, checkRouted, checkRequeued, checkNamed, checkPaused, checkPassed,
	checkCrossed, checkSkipped, checkCarried, checkBack, checkPacking, checkCollected, checkLeft, checkHeap, checkRetained, checkPipelined,
	checkGoneOn, checkNoAck, checkCalled, checkFsync, checkResult, checkConfirmed, checkSwapped, checkLimit,
}

// tally says how often each check has judged, and how often it was excused, so that a check that
// never judges shows. It has no lock, because a node may be killed while it prints.
type tally map[check]*verdicts

type verdicts struct{ judged, excused atomic.Int64 }

func newTally() tally {
	t := tally{}
	for _, c := range checks {
		t[c] = new(verdicts)
	}
	return t
}

// judges counts an occasion for a check, and reports whether the check applies.
func (w *world) judges(c check, isExcused bool) bool {
	if isExcused {
		w.tally[c].excused.Add(1)
	} else {
		w.tally[c].judged.Add(1)
	}
	return !isExcused
}

// judged counts an occasion for a check that knows no excuse.
func (w *world) judged(c check) { w.judges(c, false) }

func (t tally) String() string {
	var text strings.Builder
	for _, c := range checks {
		fmt.Fprintf(&text, "  %-16s %8d judged %8d excused\n", c, t[c].judged.Load(), t[c].excused.Load())
	}
	return text.String()
}

var tallyLine = regexp.MustCompile(`(?m)^  (\S+) +(\d+) judged +(\d+) excused$`)

// add adds the tally that follows the summary in a history's log.
func (t tally) add(log string) tally {
	_, end, _ := strings.Cut(log, "\n"+summaryPrefix)
	for _, found := range tallyLine.FindAllStringSubmatch(end, len(checks)) {
		judged, _ := strconv.ParseInt(found[2], 10, 64) // both are digits
		excused, _ := strconv.ParseInt(found[3], 10, 64)
		t[check(found[1])].judged.Add(judged)
		t[check(found[1])].excused.Add(excused)
	}
	return t
}

// during adds a period to a list. It lasts until some time after the result is called.
func (w *world) during(periods *[]*period, after time.Duration) (end func()) {
	p := w.begin(periods)
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		p.until = time.Now().Add(after)
	}
}

// purging is one purge of a queue.
type purging struct {
	*period
	count int // what the broker has answered; -1 without an answer
}

// mayBePurged reports whether any purge came late enough for a message. The caller holds mu.
func (f *flow) mayBePurged(m *message) bool {
	for _, p := range f.purges {
		if p.overlaps(m.sent, time.Now()) {
			return true
		}
	}
	return false
}

// purgeExcuses hands out one excuse for each message that a purge has counted.
type purgeExcuses map[*purging]int

// excuse is called for the messages that a reader lacks, the oldest first. The caller holds mu.
func (used purgeExcuses) excuse(r *reader, m *message) bool {
	f := r.flow
	// A purge also drops what was kept, and does not count that.
	if f.mayKeep(m) || r == f.queue && f.has(obstacles...) {
		return f.mayBePurged(m)
	}
	for _, p := range f.purges {
		if r == f.queue && p.overlaps(m.sent, time.Now()) && used[p] != p.count {
			used[p]++
			return true
		}
	}
	return false
}
