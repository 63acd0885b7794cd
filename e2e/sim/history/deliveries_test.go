package history

import (
	"strings"
	"time"
)

// The checks of this file judge each delivery when it comes. Later deliveries could make up for a
// wrong one, so the state at the end says too little.

// These are the times of the features "ttl" and "retry", and of the fault "policy".
const (
	queueTTL   = 1500 * time.Millisecond
	policyTTL  = 700 * time.Millisecond
	retryDelay = 200 * time.Millisecond
)

// stampError is how much too early a delay or a TTL may end: the broker stores whole milliseconds.
const stampError = time.Millisecond

// take is see for a delivery from a queue or a share group, which may say that it is the first.
func (v *visit) take(body []byte, isFirst bool) *message {
	m := v.see(body)
	v.mu.Lock()
	defer v.mu.Unlock()
	r := v.reader.receipt(m)
	v.checkUnsettled(m, r)
	// A dead letter waits while its reader is away, or for a redrive if it has found no place.
	if r.missedBy != nil && (v.from == v.flow.name || r.isAwaited && !v.flow.has(obstacles...)) {
		v.wrong("late", "%s got %d, which was ready while %s waited %v and no worker got anything", v.name, m.number, r.missedBy.name, promptLimit)
	}
	v.checkAfterNoAck(m, isFirst)
	if v.from != v.flow.name { // a dead letter is a new message
		return m
	}
	// A group may hand the queue back at an earlier offset.
	wasMoved := anyOverlaps(v.flow.moves, m.sent, time.Now())
	if isFirst && v.judges(checkFirst, wasMoved) {
		if r.fresh++; r.fresh > 1 {
			v.wrong("twice", "%s got %d, and two deliveries say that they are the first", v.name, m.number)
		}
	}
	if v.kind.takes {
		v.checkOpen(m)
	}
	if v.kind.takes && !v.kind.hasLocks {
		// A node may give back what it could not commit, and keep the connection.
		isInDoubt := wasMoved || v.isCluster() && v.mayHaveRefused(v.node, m.sent)
		v.checkReturn(m, isInDoubt)
		v.checkPlace(m, isFirst, isInDoubt)
		if isFirst {
			v.checkSequence(&v.latest, m, isInDoubt || v.mayHaveComeBack(m))
		}
	}
	return m
}

// checkUnsettled judges a delivery by the broker's confirmation of an earlier ack. The only excuse
// is for a stale delivery: another connection had the message in flight or in its buffer when its
// node stalled or its lock expired. The caller holds mu.
func (v *visit) checkUnsettled(m *message, r *receipt) {
	isSettled := !r.settled.IsZero()
	mayBeStale := r.settledBy != v && !(isSettled && r.settled.Before(v.began)) && (v.kind.hasLocks || v.mayBeDropped(m.sent))
	if v.judges(checkConfirmed, mayBeStale) && isSettled {
		v.wrong("twice", "%s got %d, whose acknowledgement was confirmed %v ago", v.name, m.number, time.Since(r.settled))
	} else if isSettled {
		v.note("stale deliveries", "%s: %d was settled elsewhere %v ago", v.name, m.number, time.Since(r.settled))
	}
}

// answer is what a worker has done with a delivery.
type answer struct {
	verdict verdict
	at      time.Time
}

// noteAnswer is called before the answer is sent.
func (v *visit) noteAnswer(m *message, verdict verdict) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.answers == nil {
		v.answers = map[*message]answer{}
	}
	v.answers[m] = answer{verdict, time.Now()}
	if v.isUnsynced(m) {
		v.note("early answers", "%s: answers %d before its fsync", v.name, m.number)
	}
	if (verdict == giveBack || verdict == fail) && v.overtaker == nil {
		v.givenBack = m
	}
	r := v.reader.receipt(m)
	r.handled, r.rejected = r.handled || verdict == accept, r.rejected || verdict == reject
}

// checkReturn judges a delivery by the connection's last answer to it. The caller holds mu.
func (v *visit) checkReturn(m *message, isInDoubt bool) {
	last, has := v.answers[m]
	isSettled := has && (last.verdict == accept || last.verdict == reject)
	if v.judges(checkAcked, isInDoubt) && isSettled {
		v.wrong("twice", "%s got %d, which it has acknowledged or rejected on this connection", v.name, m.number)
	}
	if waited := time.Since(last.at); has && v.flow.has("retry") && v.judges(checkRetry, isInDoubt || v.mayBeEarly(last.at)) && waited < retryDelay-stampError {
		v.wrong("early", "%s got %d again after %v, and a retry waits %v", v.name, m.number, waited, retryDelay)
	}
}

// checkPlace judges a worker that takes one message at a time. No new message may overtake the one
// that it has given back, unless that was out of the queue meanwhile. The caller holds mu.
func (v *visit) checkPlace(m *message, isFirst, isInDoubt bool) {
	f := v.flow
	if v.prefetch != 1 || f.has("tail", "retry", "partitions", "priority", "quorum") || f.hasGrown.Load() || f.isSubscription() {
		return
	}
	if m == v.givenBack {
		if v.judges(checkRequeued, isInDoubt || v.hadRival(v.answers[m].at, anyVisit)) && v.overtaker != nil {
			v.wrong("order", "%s got %d for the first time, and only then %d, which it had given back before", v.name, v.overtaker.number, m.number)
		}
		v.givenBack, v.overtaker = nil, nil
	} else if isFirst && v.givenBack != nil {
		v.overtaker = m
	}
}

// lane is a run of messages that keep their order.
type lane struct {
	by       *visit
	priority uint8
}

// sequence has the number of the latest message that has come by each lane.
type sequence map[lane]int

// isRerouted is true if a priority overrides the partition within which a producer keeps the order.
func (f *flow) isRerouted(m *message) bool {
	return f.has("priority", "quorum") && strings.HasPrefix(m.by.kindName, "kafka")
}

// checkSequence judges the order of first deliveries. The caller holds mu.
func (v *visit) checkSequence(latest *sequence, m *message, isExcused bool) {
	f := v.flow
	if f.has("partitions") || f.hasGrown.Load() || f.isRerouted(m) || m.delay > 0 || m.by.kind.resends {
		return // no order is promised
	}
	if *latest == nil {
		*latest = sequence{}
	}
	l := lane{m.by, m.priority}
	if later := (*latest)[l]; v.judges(checkDelivered, isExcused) && m.number < later && m.confirmed {
		v.wrong("order", "%s got %d for the first time after %d, which %s sent later", v.name, m.number, later, m.by.name)
	}
	(*latest)[l] = max((*latest)[l], m.number)
}

// closure is the time from which a queue is known to be moved or paused.
type closure struct {
	since   time.Time // zero: it may be open
	isMoved bool
}

func (w *world) setClosure(f *flow, c closure) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f.closed = c
}

// checkOpen judges a delivery to a worker. A move has waited until the workers held nothing, but a
// pause holds back only the messages that were not claimed yet. The caller holds mu.
func (v *visit) checkOpen(m *message) {
	c := v.flow.closed
	if c.since.IsZero() {
		v.judged(checkClosed)
		return
	}
	// A no-ack delivery is settled when it is sent, so a move does not wait for its arrival.
	mayBeOlder := v.kind.hasLocks || v.mayBeDropped(v.began) || v.kind.noAck && time.Since(c.since) < lastBytes
	isNew := m.sent.After(c.since) || c.isMoved && (v.began.After(c.since) || !mayBeOlder)
	if v.judges(checkClosed, !isNew) {
		v.wrong("closed", "%s got %d, although %s was moved or paused %v ago", v.name, m.number, v.flow.name, time.Since(c.since))
	}
}

// checkLetter asks whether the reason that a dead letter gives can be true.
func (v *visit) checkLetter(m *message, reason any) {
	v.mu.Lock()
	defer v.mu.Unlock()
	f, age := v.flow, time.Since(m.sent)+stampError
	isTrue := map[any]bool{
		"expired":        f.has("ttl") && age >= queueTTL || f.has("policy") && age >= policyTTL,
		"rejected":       v.reader.receipt(m).rejected,
		"maxlen":         f.has("drop-head", "policy"),
		"delivery_limit": f.has("deliveries"),
	}
	if v.judges(checkDeath, reason == "expired" && v.wasSkewed(m.sent)) && !isTrue[reason] {
		v.wrong("early", "%d is a dead letter after %v, and its reason %v cannot be true", m.number, age, reason)
	}
}

// hear is see for a subscriber of MQTT.
func (v *visit) hear(body []byte, qos byte) {
	m := v.see(body)
	v.mu.Lock()
	defer v.mu.Unlock()
	r, isCopied := v.reader.receipt(m), v.flow.has("tail") // a requeue stores the message again
	// A restore reports the session as absent, so the client forgets its unfinished exchanges.
	isRestored := r.handled && r.restores != v.restores.Load()
	r.restores = v.restores.Load()
	if qos == 2 && v.judges(checkQoS2, isCopied || isRestored) && r.handled {
		v.wrong("twice", "%s got %d twice with QoS 2", v.name, m.number)
	}
	if qos == 2 {
		v.checkSynced(m, "a QoS 2 delivery")
	}
	if !r.handled && v.session != nil && v.kind.company == 0 {
		v.checkSequence(&v.reader.latest, m, isCopied)
	}
	r.handled = true
}
