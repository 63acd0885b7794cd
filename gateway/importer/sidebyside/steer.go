package sidebyside

import (
	"fmt"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

const (
	// eagerPumps is how many queues get a pump before they have a message. The others get one when a
	// poll finds a message.
	eagerPumps = 250
	// lingerTime is how long a pump may be idle if there are more than eagerPumps pumps.
	lingerTime = 30 * time.Second
	// turnTime is how long a pump may run while others lack a channel.
	turnTime = 5 * time.Second
	// yieldAfter is how long a pump may wait for its target while the queue's direction should change.
	yieldAfter = time.Second
	// failedPause is the delay before a failed pump or hold is retried.
	failedPause = 2 * time.Second
)

// flow is the direction of a queue's messages.
type flow struct {
	isOn bool
	from where
}

func (f flow) to() string {
	switch {
	case !f.isOn:
		return ""
	case f.from == there:
		return importapi.FlowsHere
	}
	return importapi.FlowsThere
}

// chooseFlow directs a queue's messages to the broker that has all its consumers, or else its
// polling clients, or else its readers.
func (b *Bridge) chooseFlow(q *queue) flow {
	hasHere, hasThere := q.counts[here].consumers > 0, q.counts[there].consumers > 0
	switch {
	case q.isRelay():
		return q.relayFlow()
	case !q.counts[here].exists || !q.counts[there].exists:
		return flow{}
	case b.IsHere(q.name) && q.isAbandoned(): // a pump would keep the source's copy from ever expiring
		return flow{}
	case b.IsHere(q.name):
		return flow{true, there}
	case b.IsThere(q.name):
		return flow{true, here}
	case hasHere && hasThere && q.isSingleActive && q.pump != nil:
		return q.flow // the pump stays the active consumer, so the new consumer waits
	case hasHere && hasThere:
		return flow{}
	case hasHere:
		return flow{true, there}
	case hasThere:
		return flow{true, here}
	}
	if on, is := q.wanted(); is {
		return flow{true, on.other()}
	}
	if q.isRead && !q.isBypassed && !q.isAbandoned() { // at the source, a message could expire or be consumed unread
		return flow{true, there}
	}
	return flow{}
}

// isFetched reports whether the queue's messages flow to a client that uses basic.get.
func (q *queue) isFetched() bool {
	_, is := q.wanted()
	return is && q.flow.isOn
}

// steer starts and stops the pumps of the queues that were just counted, and of the proxy queues.
func (s *session) steer(counted []*queue) {
	for _, q := range counted { // a stopping pump must not be the last consumer of an auto-delete queue
		s.steerHolds(q)
	}
	var lines []string
	s.mu.Lock()
	starved := 0
	for _, q := range counted {
		if q.hasConsumers() || s.IsHere(q.name) || s.IsThere(q.name) {
			q.demand = demand{}
		}
		was := q.flow
		if q.flow = s.chooseFlow(q); q.flow != was && s.views[here] != nil && !q.isAutoDelete && q.expires == 0 && !q.isRelay() {
			lines = append(lines, s.describeFlow(q))
		}
		if !q.isRelay() {
			q.noteWorkers()
		}
		if q.flow != was {
			q.trouble, q.retryAt = "", time.Time{}
		}
		if !s.steerPump(q) {
			starved++
		}
	}
	for _, proxyQueues := range s.proxyQueues {
		for _, q := range proxyQueues {
			if !s.steerPump(q) {
				starved++
			}
		}
	}
	if starved > 0 {
		s.makeSpace(starved)
	}
	s.mu.Unlock()
	for _, line := range lines {
		s.Say(line)
	}
	if starved > 0 && time.Since(s.warnedOfCapacity) > 60*warnEvery {
		s.warnedOfCapacity = time.Now()
		s.Warn(fmt.Sprintf("more than %d queues are forwarded in vhost '%s', so they take turns", s.Channels, s.name))
	}
}

func (s *session) describeFlow(q *queue) string {
	object := importapi.Object("queue", q.name, s.name)
	if !q.flow.isOn {
		return object + " is no longer forwarded"
	}
	return object + [...]string{" flows to the source", " flows here"}[q.flow.from]
}

// steerPump starts or stops a queue's pump. It returns false if the queue needs a pump and no
// channel is free. A pump starts only after the previous one has exited or yielded, so a queue
// never flows in both directions.
func (s *session) steerPump(q *queue) bool {
	isUrgent := q.isSingleActive || q.expires > 0 || q.hasTTL || q.isAutoDelete || q.original != ""
	isNeeded := isUrgent || q.counts[q.flow.from].ready > 0
	p := q.pump
	if p != nil && q.flow != (flow{true, p.from}) {
		p.dismiss()
	} else if p != nil && (p.From.IsFetched != q.isFetched() || s.pumping > eagerPumps && !isNeeded && p.isIdle()) {
		p.stop()
	}
	switch {
	case p != nil && (!p.HasYielded() || q.blocked != nil || q.flow.from == p.from):
	case q.isFetched() && q.counts[q.flow.from].ready == 0:
	case !q.flow.isOn, q.isUnread && q.isQuorum, time.Now().Before(q.retryAt), s.ctx.Err() != nil, s.outages[q.name] != "":
	case s.pumping >= s.Channels:
		return !isNeeded
	case isNeeded || s.pumping < min(eagerPumps, s.Channels/2):
		s.startPump(q)
	}
	return true
}

// makeSpace stops the pumps that have been idle the longest.
func (s *session) makeSpace(pumps int) {
	var old []*carrier
	for _, queues := range []map[string]*queue{s.queues, s.relays, s.proxyQueues[here], s.proxyQueues[there]} {
		for _, q := range queues {
			if p := q.pump; p != nil && !p.keepsConsumer() && time.Since(p.began) > turnTime {
				old = append(old, p)
			}
		}
	}
	slices.SortFunc(old, func(a, b *carrier) int { return a.carried.Compare(b.carried) })
	for _, p := range old[:min(pumps, len(old))] {
		p.stop()
		p.q.retryAt = time.Now().Add(failedPause)
	}
}

// lingers reports whether one copy of an auto-delete queue was just deleted, and the other is being
// kept. A migrating client may have declared the remaining copy, and would get 404 for its binding.
// No broker reports such a declaration.
func (q *queue) lingers() bool {
	return q.isAutoDelete && q.counts[here].exists != q.counts[there].exists && time.Since(q.active) < youngTime
}

// steerHolds keeps each copy of an auto-delete queue alive while the other copy has consumers. It
// skips a queue with a single active consumer, where the hold could become the active one.
func (s *session) steerHolds(q *queue) {
	for _, w := range bothSides {
		s.mu.Lock()
		holds := q.own[w].holds
		// A copy that outlives its consumers without a hold was redeclared, and will get new consumers.
		isRenewed := holds && q.counts[w.other()].exists && !q.own[w.other()].holds && time.Since(q.active) < youngTime
		isRenewed = isRenewed || holds && q.lingers()
		wanted := q.isAutoDelete && !q.isSingleActive && q.counts[w].exists && (q.counts[w.other()].consumers > 0 || isRenewed)
		s.mu.Unlock()
		if s.holders[w] == nil || wanted == holds || wanted && time.Now().Before(q.holdAfter) {
			continue
		}
		settled := time.Now().Add(settleTime)
		if !wanted {
			s.holders[w].Release(q.name)
		} else if err := s.holders[w].Hold(s.ctx, q.name); err != nil {
			wanted, q.holdAfter = false, time.Now().Add(failedPause)
			if q.holdsFailed++; q.holdsFailed == 2 { // after the first failure, the queue may just have been deleted
				s.Warn(fmt.Sprintf("%s cannot be kept alive %v, so it is deleted with its last consumer there: %v", importapi.Object("queue", q.name, s.name), w, err))
			}
		} else {
			settled = time.Now()
		}
		s.mu.Lock()
		q.own[w].holds = wanted
		q.own[w].settle(settled)
		s.mu.Unlock()
	}
}
