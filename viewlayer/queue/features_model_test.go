package queue

import (
	"cmp"
	"math/rand/v2"
	"slices"
)

// features are the arguments of a queue. A time or a limit of 0 is none, except deliveryLimit.
type features struct {
	quorum, tail, singleActive   bool
	deadLetterState, atLeastOnce bool
	ttl, timeout, deliveryLimit  int
	maxLength, maxBytes          int
	maxPriority, dedupWindow     int
	changesPolicy                bool
	overflow, retry              string
}

const modelRetryMin, modelRetryMax = 300, 700

func oneOf[T any](r *rand.Rand, some ...T) T { return some[r.IntN(len(some))] }

func randomFeatures(r *rand.Rand) features {
	return features{
		quorum: oneOf(r, false, true), tail: oneOf(r, false, false, true), singleActive: oneOf(r, false, true),
		deadLetterState: oneOf(r, false, true, true), atLeastOnce: oneOf(r, false, true),
		ttl: oneOf(r, 0, 2000), timeout: oneOf(r, 0, 1500), deliveryLimit: oneOf(r, -1, 0, 2),
		maxLength: oneOf(r, 0, 4, 12), maxBytes: oneOf(r, 0, 150), maxPriority: oneOf(r, 0, 2), dedupWindow: oneOf(r, 0, 600),
		changesPolicy: oneOf(r, false, true, true),
		overflow:      oneOf(r, "drop-head", "drop-head", "reject-publish", "reject-publish-dlx"),
		retry:         oneOf(r, "disabled", "disabled", "all", "failed", "returned"),
	}
}

func (f features) arguments() []any {
	args := []any{
		"x-consumer-timeout", f.timeout, "x-delivery-limit", f.deliveryLimit, "x-overflow", f.overflow,
		"x-max-priority", f.maxPriority, "x-single-active-consumer", f.singleActive,
		"x-delayed-retry-type", f.retry, "x-delayed-retry-min", modelRetryMin, "x-delayed-retry-max", modelRetryMax,
	}
	add := func(on bool, more ...any) {
		if on {
			args = append(args, more...)
		}
	}
	add(f.quorum, "x-queue-type", "quorum")
	add(f.tail, "x-requeue", "tail")
	add(f.deadLetterState, lettersTo("dead")...)
	add(f.atLeastOnce, "x-dead-letter-strategy", "at-least-once")
	add(f.ttl > 0, "x-message-ttl", f.ttl)
	add(f.maxLength > 0, "x-max-length", f.maxLength)
	add(f.maxBytes > 0, "x-max-length-bytes", f.maxBytes)
	add(f.dedupWindow > 0, "x-message-deduplication", true, "x-cache-ttl", f.dedupWindow)
	return args
}

// stage is where a message of the featureModel is. Those before stageParked are in the queue's
// topic.
type stage uint8

const (
	stageRequeued stage = iota
	stageFresh
	stageHeld
	stageDelayed
	stageParked
	stageDead
	stageGone
)

type featureMessage struct {
	body, id         string
	idUntil          int64 // the end of its deduplication window; 0 if it was never stored
	isSettling       bool  // the transaction that is being committed settles it, which frees its id
	stage            stage
	priority         int
	order            int64 // within its priority; 0 while its place at the tail is not known
	deadline         int64
	until            int64 // the end of its delay, or of its consumer timeout
	acquired, failed uint32
	reason           string
	holder           int
	lease            Lease
}

// featureModel is what the manual says of a queue, on a plain list of messages.
type featureModel struct {
	features
	now       int64
	hasTarget bool
	messages  []*featureMessage
	scheduled []scheduledMessage // in the delayed exchange, soonest first
}

func (m *featureModel) in(stages ...stage) []*featureMessage {
	return slices.DeleteFunc(slices.Clone(m.messages), func(x *featureMessage) bool { return !slices.Contains(stages, x.stage) })
}

// ready returns the ready messages in the order of their delivery.
func (m *featureModel) ready() []*featureMessage {
	return slices.SortedFunc(slices.Values(m.in(stageRequeued, stageFresh)), func(a, b *featureMessage) int {
		if m.quorum && a.stage != b.stage {
			return cmp.Compare(a.stage, b.stage)
		}
		return cmp.Or(b.priority-a.priority, cmp.Compare(a.order, b.order))
	})
}

func (m *featureModel) exceeds(xs []*featureMessage) bool {
	bytes := 0
	for _, x := range xs {
		bytes += len(x.body)
	}
	return m.maxLength > 0 && len(xs) > m.maxLength || m.maxBytes > 0 && bytes > m.maxBytes
}

func (m *featureModel) isDuplicate(x *featureMessage) bool {
	return m.dedupWindow > 0 && slices.ContainsFunc(m.messages, func(first *featureMessage) bool {
		return first.id == x.id && (first.stage < stageParked && !first.isSettling || m.now < first.idUntil)
	})
}

// publish reports whether the queue refuses a message.
func (m *featureModel) publish(x *featureMessage) (refused bool) {
	if m.isDuplicate(x) {
		return false
	}
	refused = m.overflow != "drop-head" && m.exceeds(append(m.in(stageRequeued, stageFresh, stageParked), x))
	if !refused {
		x.idUntil = m.now + int64(m.dedupWindow)
	} else {
		x.stage = stageGone
		if m.overflow == "reject-publish-dlx" && m.hasTarget {
			m.kill(x, "maxlen")
		}
	}
	m.messages = append(m.messages, x)
	return refused
}

func (m *featureModel) kill(x *featureMessage, reason string) {
	switch x.reason = reason; {
	case m.deadLetterState && m.hasTarget:
		x.stage = stageDead
	case m.deadLetterState && m.atLeastOnce:
		x.stage = stageParked
	default:
		x.stage = stageGone
	}
}

func (m *featureModel) requeue(x *featureMessage, why Why) {
	kind := "returned"
	if x.acquired++; why == Rejected || why == ChannelClosed || why == ConnectionLost {
		kind, x.failed = "failed", x.failed+1
	}
	switch {
	case m.deliveryLimit >= 0 && int(x.failed) > m.deliveryLimit:
		m.kill(x, "delivery_limit")
	case m.retry == "all" || m.retry == kind:
		x.stage, x.until = stageDelayed, m.now+1+int64(min(modelRetryMin*max(1, x.failed), modelRetryMax))
	case m.tail && why != NodeLost:
		x.stage, x.order = stageFresh, 0
	default:
		x.stage = stageRequeued
	}
}

// expire removes the expired messages that no live one precedes. Each priority has one line of
// requeued messages and one of fresh ones.
func (m *featureModel) expire() {
	blocked := map[[2]int]bool{}
	for _, x := range m.ready() {
		if line := [2]int{x.priority, int(x.stage)}; blocked[line] || m.now < x.deadline {
			blocked[line] = true
		} else {
			m.kill(x, "expired")
		}
	}
}

// tidy applies the TTL and the length limit.
func (m *featureModel) tidy() {
	for m.expire(); m.overflow == "drop-head" && m.exceeds(m.ready()); m.expire() {
		victim := m.ready()[0]
		if m.quorum {
			victim = slices.MinFunc(m.ready(), func(a, b *featureMessage) int { return a.priority - b.priority })
		}
		m.kill(victim, "maxlen")
	}
}

// take gives up to n messages to a holder.
func (m *featureModel) take(holder, n int) (taken []*featureMessage) {
	for ; len(taken) < n && len(m.ready()) > 0; m.expire() {
		x := m.ready()[0]
		x.stage, x.holder, x.until = stageHeld, holder, m.now+int64(m.timeout)
		taken = append(taken, x)
	}
	return taken
}

func (m *featureModel) pass(ms int64) {
	m.now += ms
	for _, x := range m.messages {
		switch {
		case m.now < x.until:
		case x.stage == stageHeld && m.timeout > 0:
			m.requeue(x, TimedOut)
		case x.stage == stageDelayed:
			x.stage = stageRequeued
		}
	}
}

// places returns where the log must have each message, by its body.
func (m *featureModel) places() map[string]string {
	places := map[string]string{}
	for _, x := range m.messages {
		switch {
		case x.stage < stageParked:
			places[x.body] = "q"
		case x.stage == stageParked:
			places[x.body] = "parked " + x.reason
		case x.stage == stageDead:
			places[x.body] = "dead " + x.reason
		}
	}
	return places
}
