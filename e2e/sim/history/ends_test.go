package history

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/e2e/sim/polylog"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Once a queue is drained, the nodes must have counted one end for each message that entered it.
// The clients know which did: those that a worker saw, in the queue or as a dead letter, and the
// confirmed ones that a purge or a broken no-ack consumer took. Only an unconfirmed message that
// those may have taken is in doubt, so the equation has a lower and an upper bound.
//
// A node counts after its commit. One that dies or loses the majority in between counts too
// little, and one whose relaxed commit is undone counts the message again. After such faults the
// equation therefore covers only the time from a rest of all clients on.

// forgetting are the faults after which a single node's counts may be off.
var forgetting = []string{"kill", "stop", "power", "surge", "unsynced-crash", "relapse", "remount", "adopt", "restore", "revive"}

// lastBytes is longer than anything that a client has sent stays on its way.
const lastBytes = 10 * time.Second

// endCounts are the ends of one queue, over all nodes and their processes.
type endCounts [topic.Reasons][topic.EndOutcomes]atomic.Int64

// followEnds is called before the nodes start.
func (w *world) followEnds() {
	w.ends = map[string]*endCounts{topic.UndeliveredName: new(endCounts)}
	for _, f := range w.flows {
		w.ends[f.name], w.ends[f.deadQueue()] = new(endCounts), new(endCounts)
	}
	polylog.OnEnd = func(t *topic.Topic, e topic.EndCount) {
		if c := w.ends[t.Name]; c != nil {
			c[e.Reason][e.Outcome].Add(e.Messages)
		}
	}
}

// sum adds the ends of messages that the queue had, with one of these outcomes or with any.
func (c *endCounts) sum(outcomes ...topic.EndOutcome) (n int64) {
	for why := range topic.Reasons {
		for how := range topic.EndOutcomes {
			if why.WasStored() && (len(outcomes) == 0 || slices.Contains(outcomes, how)) {
				n += c[why][how].Load()
			}
		}
	}
	return n
}

func (c *endCounts) String() (text string) {
	for why := range topic.Reasons {
		for how := range topic.EndOutcomes {
			if n := c[why][how].Load(); n > 0 {
				text += fmt.Sprintf(" %v/%v=%d", why, how, n)
			}
		}
	}
	return text
}

func (w *world) mayHaveForgotten() bool {
	return slices.ContainsFunc(w.script, func(s step) bool {
		f := faults[s.verb]
		return slices.Contains(forgetting, s.verb) || w.isCluster() && (f.onNode != nil || f.onAll != nil) && s.verb != "calm"
	})
}

// restartCounts begins the equation anew, at a time when no acknowledgement is under way.
func (w *world) restartCounts() {
	w.withoutClients(func() {
		time.Sleep(lastBytes)
		w.checkNoneLost()
		w.countedSince = time.Now()
		for _, c := range w.ends {
			for why := range c {
				for how := range c[why] {
					c[why][how].Store(0)
				}
			}
		}
		time.Sleep(time.Millisecond) // all that the clients do next is after that time
	})
}

// checkNoneLost needs no exact counts. No history gives the broker a reason to lose a message.
func (w *world) checkNoneLost() {
	for _, name := range names(w.ends) {
		for why := range topic.Reasons {
			if w.ends[name][why][topic.Lost].Load() > 0 {
				w.wrong("lost", "the broker says that %s has lost messages:%v", name, w.ends[name])
			}
		}
	}
}

// noteSight notes from where a worker has got a message. The caller holds mu.
func (v *visit) noteSight(m *message) {
	switch r := v.reader.receipt(m); {
	case v.from != v.flow.name:
		r.lettered = time.Now()
	case v.kindName == "moved":
		r.taken, r.byGroup = time.Now(), true
	default:
		r.taken = time.Now()
	}
}

// bounds are the least and the most that a count can be.
type bounds struct{ least, most int64 }

func (b *bounds) add(surely bool) {
	if b.most++; surely {
		b.least++
	}
}

func (b bounds) check(what string, counted int64, c *endCounts) error {
	if counted < b.least || counted > b.most {
		return fmt.Errorf("there were %d to %d %s, and the nodes have counted %d:%v", b.least, b.most, what, counted, c)
	}
	return nil
}

// expectedEnds returns how many messages have left a queue since countedSince, how many of them
// as dead letters, and how many letters have left the dead-letter queue.
func (w *world) expectedEnds(f *flow) (all, letters, handled bounds) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, m := range w.messages {
		if !slices.Contains(m.flows, f) {
			continue
		}
		r := f.queue.receipt(m)
		taken := r.taken.After(w.countedSince)
		// A purge also drops what was kept from the queue.
		mayBePurged := w.countedSince.IsZero() && m.hidden == nil && f.mayBePurged(m)
		if mayBePurged && r.lettered.IsZero() && f.has(obstacles...) {
			letters.add(false)
		}
		switch {
		case r.lettered.After(w.countedSince): // an older message may have died before that time
			surely := taken || m.sent.After(w.countedSince)
			all.add(surely)
			letters.add(surely)
			handled.add(true)
		case taken:
			all.add(true)
		case mayBePurged:
			all.add(m.confirmed && !f.mayKeep(m))
		case w.countedSince.IsZero() && m.hidden == nil && f.mayBeSpilled(m):
			all.add(m.confirmed)
		}
		if taken && r.byGroup { // a late commit may set the group back, and the message ends again
			all.add(false)
		}
	}
	return all, letters, handled
}

// checkEnds returns an error while the ends of a queue do not add up.
func (w *world) checkEnds(f *flow) error {
	all, letters, handled := w.expectedEnds(f)
	own, dead := w.ends[f.name], w.ends[f.deadQueue()]
	return errors.Join(
		all.check("messages", own.sum(), own),
		letters.check("dead letters", own.sum(topic.DeadLettered, topic.Parked, topic.Kept), own),
		handled.check("messages of "+f.deadQueue(), dead.sum(), dead),
	)
}
