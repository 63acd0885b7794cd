package sidebyside

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

const (
	// idleCounts is how many idle queues one poll counts at the source.
	idleCounts = 500
	// overdueTime is the time after which an idle queue is counted even beyond idleCounts, so that its
	// verdict stays fresh.
	overdueTime = importapi.VerdictLife / 3
	// youngTime is how long a queue counts as busy after its last consumer left, or its discovery.
	youngTime = 6 * time.Second
	// settleTime is how long a broker may still count a consumer that was cancelled.
	settleTime = 200 * time.Millisecond
)

// tally counts forwarded messages by their destination broker.
type tally struct {
	crossed           [2]atomic.Int64
	refusals, dropped atomic.Int64
}

// queue is a shared queue, a proxy queue or a relay. vhost.mu guards its fields.
type queue struct {
	name string
	*tally
	traits
	lease
	relayState
	demand  demand
	traffic traffic
	counts  [2]count // excluding the importer's own consumers
	isFresh [2]bool  // the count is from the last poll
	counted time.Time
	read    time.Time // when the last reading at the source began, even if that was only a listing
	lost    []importapi.Loss
	active  time.Time // when the queue was first seen, last had consumers, or was last used here

	declared   time.Time // when this importer last declared a copy of the queue
	isBypassed bool      // see readers.go

	// These fields describe the queue on a source with several nodes.
	isSilent       bool // the queue's last count timed out
	isDegraded     bool // the queue is a quorum queue, and one of its nodes is down
	mayCountDead   bool // the queue's count may include consumers on the node that is down
	isUnreplicated bool // the queue is a relay or a proxy queue on a single node

	lastSpill spill // the last refused message, which may have been dead-lettered

	own             [2]own
	flow            flow
	pump            *carrier // set until the pump's goroutine has exited
	blocked         *carrier // an earlier pump that has yielded, and still waits for its target
	plainBatches    int      // consecutive batches that needed no new binding
	retryAt         time.Time
	trouble         string
	warned, refused time.Time
	hasWarnedOfCC   atomic.Bool

	// These fields belong to the polling goroutine.
	holdAfter   time.Time
	holdsFailed int

	// These fields apply to a proxy queue. A proxy queue's active is when a message last named it.
	original     string
	gone, probed time.Time // gone is when the original was first found missing
}

// traits holds the parts of a queue's declaration and policies that affect its pump.
type traits struct {
	isQuorum, isAutoDelete, isSingleActive bool
	expires                                time.Duration // 0 if the queue does not expire
	hasTTL, dropsReturned, spillsRefused   bool
	isDelay                                bool // the queue has a TTL and a dead-letter exchange, like a retry queue
	retains                                bool // acknowledged records stay for Kafka consumers
	isRead                                 bool // the queue has Kafka or MQTT readers
	isCutOver                              bool // a Kafka group reads topics instead of the queue
	// isUnread means that expires, hasTTL, dropsReturned and spillsRefused are not known yet.
	isUnread bool
}

// own tracks the importer's own consumers of a queue on one broker.
type own struct {
	consumes, holds bool
	isChanging      bool
	isRenewing      bool      // keepAlive is briefly a consumer
	settled         time.Time // a count that began before this time may be off by one
}

func (o *own) settle(at time.Time) {
	if at.After(o.settled) {
		o.settled = at
	}
}

// note records a count that began at the given time. It keeps the previous number of consumers if
// the importer's own consumers may have changed since.
func (q *queue) note(w where, n count, began time.Time) {
	if n.consumers > 0 || n.exists && w == there && !q.isQuorum { // RabbitMQ treats a count as a use of the queue
		q.noteRenewal(w, began)
	}
	if n.ready > 0 {
		q.seenEmpty[w] = time.Time{}
	} else if n.exists {
		q.seenEmpty[w] = began
	}
	o := q.own[w]
	q.isFresh[w] = !n.exists || !o.isChanging && !o.isRenewing && !began.Before(o.settled)
	for _, isOwn := range []bool{o.consumes, o.holds} {
		if isOwn {
			n.consumers = max(n.consumers-1, 0)
		}
	}
	if !q.isFresh[w] {
		n.consumers = q.counts[w].consumers
	}
	q.counts[w] = n
	if n.consumers > 0 {
		q.active = began
	}
}

// count updates the counts of the shared queues, and returns the queues whose counts are fresh on
// both brokers.
func (s *session) count(views [2]*view) ([]*queue, error) {
	counted, asked := s.chooseCounts(views)
	began := time.Now()
	counts, err := s.counter.count(namesOf(asked))
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idleLook = lookEvery
	for i, q := range asked {
		if q.expires == 0 && q.counted.After(s.began) {
			s.idleLook = max(s.idleLook, began.Sub(q.counted))
		}
		if q.isSilent = counts[i].isUnknown; !q.isSilent {
			q.note(there, counts[i], began)
			s.discountDeadConsumers(q, views[there])
			q.noteTraffic(began)
		}
		q.counted, q.read = began, began
	}
	for _, q := range counted {
		q.read, q.isSilent = views[there].began, false
	}
	return append(counted, asked...), nil
}

// chooseCounts takes the node's counts from its view. It returns the queues that must be counted at
// the source, and those that need no count.
func (s *session) chooseCounts(views [2]*view) (known, asked []*queue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range views {
		for name, c := range v.classes {
			if c == shared && s.queues[name] == nil {
				s.queues[name] = &queue{name: name, tally: new(tally), active: v.began}
			}
		}
	}
	s.heard = views[here].began
	var idle []*queue
	for name, q := range s.queues {
		s.noteLostHolds(q)
		q.noteUse(views)
		hadConsumers := q.counts[here].consumers > 0
		q.isFresh[there] = false
		if listed := views[here].queues[name]; views[here].classes[name] == shared {
			q.traits = traitsOf(listed)
			q.note(here, count{exists: true, consumers: listed.Consumers, ready: listed.Ready}, views[here].began)
		} else {
			q.note(here, count{}, views[here].began)
			if listed := views[there].queues[name]; listed != nil {
				q.expires = cmp.Or(q.expires, expiresArgument(listed))
			}
		}
		switch {
		case views[there].classes[name] != shared:
			q.note(there, count{}, views[there].began)
			known = append(known, q)
			if !q.counts[here].exists && q.pump == nil && !q.own[here].holds && !q.own[there].holds {
				delete(s.queues, name)
				s.noteDeparture(q)
			}
		case views[there].outage(name) != "": // a count would hang, or be zero
			if !q.isQuorum { // a quorum queue keeps its consumers during an election
				q.counts[there] = count{}
			}
			known = append(known, q)
		case s.isLeftToExpire(q):
			q.counts[there].exists, q.counts[there].consumers = true, 0
			known = append(known, q)
		case q.pump != nil && !q.pump.isIdle(), q.isAutoDelete, q.isFetched(), q.counts[here].ready > 0, !q.counts[here].exists, q.counted.Before(s.began),
			hadConsumers != (q.counts[here].consumers > 0), hadConsumers && (q.counts[there].consumers > 0 || q.isSingleActive):
			asked = append(asked, q)
		default:
			idle = append(idle, q)
		}
	}
	for name, q := range s.relays {
		switch {
		case views[there].classes[name] != relay, views[there].outage(name) != "":
			known = append(known, q)
		case q.isRetired, !q.counts[there].exists, q.counted.Before(s.began):
			asked = append(asked, q)
		case q.pump == nil, time.Since(q.counted) > retryPause: // a running pump needs no count
			idle = append(idle, q)
		}
	}
	slices.SortFunc(idle, func(a, b *queue) int { return a.counted.Compare(b.counted) })
	n := min(len(idle), idleCounts)
	for n < min(len(idle), importapi.RowsMax) && time.Since(idle[n].counted) > overdueTime {
		n++
	}
	return known, append(asked, idle[:n]...)
}

// isLeftToExpire reports whether a queue must not be counted at the source. A count would keep it
// from expiring, so the API's delayed list must first show a consumer. A queue that a client has
// just deleted here is still counted, because its deletion needs a count.
func (s *session) isLeftToExpire(q *queue) bool {
	isUnused := !s.consumed[q.name]
	if s.consumed == nil { // without that list, a new consumer is detected only once it matters
		isUnused = q.counts[there].consumers == 0 && q.counted.After(s.began) && !q.awaitsConsumer()
	}
	return q.expires > 0 && time.Since(q.active) > youngTime && (q.pump == nil || q.pump.from == here) &&
		isUnused && (q.counts[here].exists || q.mayHaveExpired(here))
}

// awaitsConsumer reports whether a new consumer at the source would require immediate action.
func (q *queue) awaitsConsumer() bool { return q.counts[here].ready > 0 || q.isSingleActive }

// traitsOf returns the traits of the node's queue, whose policies are the same as the source's.
func traitsOf(q *importapi.Queue) traits {
	return traits{
		isQuorum: q.Type == "quorum", isAutoDelete: q.AutoDelete, isSingleActive: hasSingleActiveConsumer(q),
		expires: time.Duration(q.ExpiresMillis) * time.Millisecond, hasTTL: q.HasTTL, dropsReturned: q.DropsReturned,
		spillsRefused: q.SpillsRefused, isDelay: q.HasTTL && q.DeadLetters, retains: q.Retains, isRead: q.IsRead, isCutOver: q.IsCutOver,
	}
}

func (s *session) noteLostHolds(q *queue) {
	for _, w := range bothSides {
		if o := &q.own[w]; o.holds && !s.holders[w].Holds(q.name) {
			o.holds = false
			o.settle(time.Now().Add(settleTime))
		}
	}
}

func (s *session) usageOf(w where, name string) usage {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := s.queues[name]
	return usage{
		count: q.counts[w], isKnown: q.isFresh[w] && q.pump == nil && !q.own[w].holds && (w == here || !q.isDegraded),
		hasExpired: q.mayHaveExpired(w.other()), isUsed: w == there || q.used.After(q.listed), lingers: q.lingers(),
	}
}

// noteCreated records a queue that the mirror just declared, so this poll steers it.
func (s *session) noteCreated(c change, v *view, hasExpired bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v.add(c.queue, shared)
	q := s.queues[c.queue.Name]
	if hasExpired && !c.queue.AutoDelete { // that copy was deleted when the previous importer stopped holding it
		s.noteExpiry(q, c.on)
	}
	q.counts[c.on], q.isOnBoth, q.declared = count{exists: true}, true, time.Now()
	if c.on == here {
		expires := q.expires // keep the value, because the source may go down before the next poll reports it
		q.traits = traitsOf(c.queue)
		q.expires, q.isUnread = expires, true
	}
}
