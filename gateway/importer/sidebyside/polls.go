package sidebyside

import (
	"cmp"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/internal/tick"
)

// The messages of a queue without consumers flow to the broker on which a client's basic.get finds
// it empty. Both brokers count such gets in their statistics. Until one of them shows a get, the
// messages flow to the broker from which a request named the queue in its reply-to.

const (
	// pollReads is how many queues have their statistics read in a round.
	pollReads = 10
	// pollReadMax is the maximum interval between two readings of a queue's statistics, if there are
	// few queues.
	pollReadMax = 5 * time.Second
	// pollerGone is how long a broker must show no empty get before its messages flow to the other
	// broker. RabbitMQ updates its statistics every five seconds.
	pollerGone = 15 * time.Second
	// callerGone is the equivalent of pollerGone for a broker whose requests have named the queue.
	callerGone = 10 * time.Minute
)

// demand holds what the importer knows about the clients of a queue without consumers.
type demand struct {
	polls          [2]int64     // the count of empty gets in the latest statistics
	polled, before [2]time.Time // the last two times at which that count rose
	first, read    time.Time    // when the statistics were first and last read
	named          [2]time.Time // when a request from each broker last named the queue
	missed         [2]int64     // the importer's own empty gets that the statistics do not show yet
}

// wanted returns the broker whose clients want the messages. A broker takes them from a client on
// the other broker only after two consecutive empty gets. Otherwise two clients that alternate
// would each find nothing.
func (q *queue) wanted() (on where, is bool) {
	d := &q.demand
	isCurrent := func(use time.Time) bool { // the importer's own gets must not keep an unused queue alive
		return !use.IsZero() && (q.expires == 0 || time.Since(use) < q.expires)
	}
	for _, w := range bothSides {
		other := d.polled[w.other()]
		if isCurrent(d.polled[w]) && (other.IsZero() || d.before[w].After(other) && d.polled[w].Sub(other) > pollerGone) {
			return w, true
		}
	}
	for _, w := range bothSides { // with callers on both brokers, the replies stay where they are
		if isCurrent(d.named[w]) && d.named[w].Sub(d.named[w.other()]) > callerGone {
			return w, d.polled[here].IsZero() && d.polled[there].IsZero()
		}
	}
	return here, false
}

func (q *queue) hasConsumers() bool { return q.counts[here].consumers+q.counts[there].consumers > 0 }

// noteNamed records that a request from a broker has a queue in its reply-to.
func (s *session) noteNamed(name string, from where) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if q := s.queues[name]; q != nil && !q.hasConsumers() && !q.isSingleActive { // the queue may refuse gets
		q.demand.named[from], q.active = time.Now(), time.Now()
	}
}

// watchPolls reads the statistics of the queues that have no consumer, and have messages or may
// have readers, until the session ends. It runs separately from the topology polls, because a
// cluster queries all its nodes for statistics.
func (s *session) watchPolls() {
	for tick.Sleep(s.ctx, lookEvery) == nil {
		for _, q := range s.duePollReads() {
			var answers [2]struct {
				Stats struct { // the importer's own gets rarely count here
					Empty int64 `json:"get_empty"`
					NoAck int64 `json:"get_no_ack"`
				} `json:"message_stats"`
			}
			read := func(w where) error {
				if err := s.sides[w].get(s.ctx, s.sides[w].path("queues", q.name), &answers[w]); !isRefusal(err) {
					return err
				}
				return nil // a broker without statistics shows no gets
			}
			err := cmp.Or(read(here), read(there)) // the polls report a broker that is down
			s.mu.Lock()
			d, now := &q.demand, time.Now()
			d.read = now
			if err == nil {
				for _, w := range bothSides {
					polls := answers[w].Stats.Empty + answers[w].Stats.NoAck
					own := min(max(polls-d.polls[w], 0), d.missed[w])
					d.missed[w] -= own
					if polls-own > d.polls[w] && !d.first.IsZero() {
						d.before[w], d.polled[w], q.active = d.polled[w], now, now
					}
					d.polls[w] = polls
				}
				d.first = cmp.Or(d.first, now)
			}
			s.mu.Unlock()
		}
	}
}

// duePollReads returns the queues whose statistics are due. A queue is read less and less often,
// because most such queues are backlogs that nobody reads.
func (s *session) duePollReads() (due []*queue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, q := range s.queues {
		d, waits := &q.demand, q.counts[here].ready+q.counts[there].ready > 0 || q.isRead || q.isBypassed
		if waits && q.isOnBoth && !q.hasConsumers() && time.Since(d.read) > min(d.read.Sub(d.first)/4, pollReadMax) && !s.IsHere(q.name) && !s.IsThere(q.name) {
			due = append(due, q)
		}
	}
	slices.SortFunc(due, func(a, b *queue) int { return a.demand.read.Compare(b.demand.read) })
	return due[:min(len(due), pollReads)]
}
