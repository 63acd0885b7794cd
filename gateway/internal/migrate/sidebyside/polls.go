package sidebyside

import (
	"cmp"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/internal/tick"
)

// A queue without consumers flows to the side on which a client polls it in vain. Both brokers
// count such gets in their statistics. Until one of them shows a poll, the queue flows to the side
// from which a request has named it in its reply-to.

const (
	// pollReads is how many queues have their statistics read in a round.
	pollReads = 10
	// pollReadMax is the longest pause between two readings of a queue, if there are few.
	pollReadMax = 5 * time.Second
	// pollerGone is how long a side must show no poll before it loses its messages to the other.
	// RabbitMQ's statistics move every five seconds.
	pollerGone = 15 * time.Second
	// callerGone is the same for a side whose requests have named the queue.
	callerGone = 10 * time.Minute
)

// demand is what the command knows of the clients of a queue without consumers.
type demand struct {
	polls          [2]int64     // as the statistics last had them
	polled, before [2]time.Time // when they last rose, and the time before
	first, read    time.Time    // when they were first and last read
	named          [2]time.Time // when a request of that side last named the queue
	missed         [2]int64     // the command's own gets that have found nothing, and are yet to show
}

// wanted returns the side whose clients want the messages. A side takes them from another poller
// only by polling twice in a row, or two that take turns would each find nothing.
func (q *queue) wanted() (on where, is bool) {
	d := &q.demand
	isCurrent := func(use time.Time) bool { // the command's gets must not keep an unused queue
		return !use.IsZero() && (q.expires == 0 || time.Since(use) < q.expires)
	}
	for _, w := range bothSides {
		other := d.polled[w.other()]
		if isCurrent(d.polled[w]) && (other.IsZero() || d.before[w].After(other) && d.polled[w].Sub(other) > pollerGone) {
			return w, true
		}
	}
	for _, w := range bothSides { // with callers on both sides, the answers stay
		if isCurrent(d.named[w]) && d.named[w].Sub(d.named[w.other()]) > callerGone {
			return w, d.polled[here].IsZero() && d.polled[there].IsZero()
		}
	}
	return here, false
}

func (q *queue) hasConsumers() bool { return q.counts[here].consumers+q.counts[there].consumers > 0 }

// noteNamed tells that a request from a side has a queue in its reply-to.
func (s *session) noteNamed(name string, from where) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if q := s.queues[name]; q != nil && !q.hasConsumers() && !q.isSingleActive { // it may refuse gets
		q.demand.named[from], q.active = time.Now(), time.Now()
	}
}

// watchPolls reads the statistics of the queues whose messages wait for nobody, until the session
// ends. It runs beside the looks, because a cluster asks all its nodes for them.
func (s *session) watchPolls() {
	for tick.Sleep(s.ctx, lookEvery) == nil {
		for _, q := range s.duePollReads() {
			var answers [2]struct {
				Stats struct { // the command's own gets are seldom one of these
					Empty int64 `json:"get_empty"`
					NoAck int64 `json:"get_no_ack"`
				} `json:"message_stats"`
			}
			read := func(w where) error {
				if err := s.sides[w].get(s.ctx, s.sides[w].path("queues", q.name), &answers[w]); !isRefusal(err) {
					return err
				}
				return nil // a side without statistics shows no poll
			}
			err := cmp.Or(read(here), read(there)) // the looks tell of a side that is away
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

// duePollReads reads a queue ever more seldom, because most of them are backlogs that nobody polls.
func (s *session) duePollReads() (due []*queue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, q := range s.queues {
		d, waits := &q.demand, q.counts[here].ready+q.counts[there].ready > 0
		if waits && q.isOnBoth && !q.hasConsumers() && time.Since(d.read) > min(d.read.Sub(d.first)/4, pollReadMax) && !s.IsHere(q.name) && !s.IsThere(q.name) {
			due = append(due, q)
		}
	}
	slices.SortFunc(due, func(a, b *queue) int { return a.demand.read.Compare(b.demand.read) })
	return due[:min(len(due), pollReads)]
}
