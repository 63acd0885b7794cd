package audit

import (
	"strings"
	"sync"
)

// These limits on Bounded events apply to each action and outcome between two flushes, so that a
// flood of one kind cannot hide another kind.
const (
	linesOfUserMax    = 10   // of one user at one address
	linesOfAddressMax = 30   // only for errors, because a proxy's address has many legitimate users
	linesMax          = 1000 // of all clients
)

const (
	// foldedMax bounds the events that are remembered. Further Folded events are written at once.
	foldedMax = 20_000
	// nameMax is the longest name of a user, vhost or queue. Clients can send longer ones.
	nameMax = 255
	// several replaces the names that a summary leaves out.
	several = "*"
)

// Log writes the first of several equal events at once, and their count at the next Flush. Any
// goroutine may use it.
type Log struct {
	write func(e Event, count int)

	mu      sync.Mutex
	repeats map[key]summary
	lines   map[key]int // counts the logged Bounded events, by the summaries that could cover them
}

type summary struct {
	count int
	last  Details // only for FoldedWithLast
}

// key holds the fields by which events are compared.
type key struct {
	Actor
	vhost, action, object string
	outcome               Outcome
}

func (k key) event(details Details) Event {
	return Event{Actor: k.Actor, Vhost: k.vhost, Action: k.action, Object: k.object, Outcome: k.outcome, Details: details}
}

// NewLog returns a log that calls write concurrently. write must not keep the event.
func NewLog(write func(e Event, count int)) *Log {
	return &Log{write: write, repeats: map[key]summary{}, lines: map[key]int{}}
}

func (l *Log) add(e Event) {
	switch e.Outcome {
	case Refused, Failure:
		e.Mode = Bounded
	case Unknown:
		e.Mode = max(e.Mode, Folded)
	}
	e.User = shorten(e.User)
	k := key{e.Actor, shorten(e.Vhost), e.Action, shorten(e.Object), e.Outcome}
	if e.Mode == Each || l.isFirst(&k, e.Mode, e.Details) {
		l.write(k.event(e.Details), 1)
	}
}

// shorten returns a copy, because a name may point into a connection's buffer.
func shorten(name string) string {
	if len(name) > nameMax {
		return name[:nameMax] + "..."
	}
	return strings.Clone(name)
}

// isFirst counts an event, and reports whether it must be written. It may generalize the key.
func (l *Log) isFirst(k *key, mode Mode, details Details) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, seen := l.repeats[*k]; !seen && mode == Bounded {
		*k = l.bound(*k)
	}
	if s, seen := l.repeats[*k]; seen {
		s.count++
		if mode == FoldedWithLast {
			s.last = details
		}
		l.repeats[*k] = s
		return false
	}
	if mode == Bounded || len(l.repeats) < foldedMax {
		l.repeats[*k] = summary{}
	}
	return true
}

// bound returns the key of a new event, or that of a summary if a limit has been reached.
func (l *Log) bound(k key) key {
	ofUser := key{k.Actor, several, k.action, several, k.outcome}
	ofAddress, ofAll := ofUser, ofUser
	ofAddress.User, ofAll.User, ofAll.Address = several, several, several
	switch {
	case l.lines[ofUser] >= linesOfUserMax:
		return ofUser
	case l.lines[ofAddress] >= linesOfAddressMax && k.outcome != Success:
		return ofAddress
	case l.lines[ofAll] >= linesMax:
		return ofAll
	}
	l.lines[ofUser]++
	l.lines[ofAddress]++
	l.lines[ofAll]++
	return k
}

// Flush writes the counts of repeated events, and resets the limits.
func (l *Log) Flush() {
	l.mu.Lock()
	repeats := l.repeats
	l.repeats, l.lines = map[key]summary{}, map[key]int{}
	l.mu.Unlock()
	for k, s := range repeats {
		if s.count > 0 {
			l.write(k.event(s.last), s.count)
		}
	}
}
