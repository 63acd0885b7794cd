package history

import (
	"fmt"
	"slices"
	"time"
)

// A client that stands still looks sound once it connects anew, and the clients of a history do that
// every few seconds. An application never does. So no visit that has outlasted the faults ends by
// itself before all clients have shown that they go on. A visit that gets an error may still end.

// keepVisits keeps the visits that have begun before a time.
func (w *world) keepVisits(before time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.keptBefore = before
}

// awaitDismissal is called when the time of a visit is over. It waits while the visit is kept.
func (w *world) awaitDismissal(began time.Time) {
	w.mu.Lock()
	isKept := !began.After(w.keptBefore)
	w.mu.Unlock()
	if isKept {
		<-w.goneOn
	}
}

// awaitGoingOn waits until the clients have got on since a time, and then lets their visits end.
func (w *world) awaitGoingOn(since time.Time) {
	w.await("stuck", patience, "all clients go on by themselves", func() error {
		if err := w.checkClients(since); err != nil {
			return err
		}
		return w.checkReaders(since)
	})
	w.judged(checkGoneOn)
	close(w.goneOn)
}

// judgesWorkers reports whether a queue's own workers have to show that they go on. A further worker
// would hide that they do not, but a full queue needs one so that each writer finds room. Under
// the other limits, the messages may all die while a worker rests.
func (w *world) judgesWorkers(f *flow) bool {
	return !f.has("reject", "ttl", "drop-head") && slices.ContainsFunc(w.clients, func(c *client) bool { return c.reader == f.queue && c.user != restricted })
}

// checkReaders returns an error until each reader that is owed a message from after a time has got
// one. A queue's workers may get an older one, because they may be far behind.
func (w *world) checkReaders(since time.Time) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.clients {
		r := c.reader
		if r == nil || c.user == restricted || c.kind.takes && !w.judgesWorkers(c.flow) {
			continue
		}
		isOwed := slices.ContainsFunc(w.messages, func(m *message) bool { return m.sent.After(since) && r.isOwed(m) && !c.flow.mayKeep(m) })
		goesOn := slices.ContainsFunc(w.clients, func(other *client) bool {
			return other.reader == r && (other.newest.After(since) || other.kind.takes && other.served.After(since))
		})
		if isOwed && !goesOn {
			return fmt.Errorf("%s stands still", c.name)
		}
	}
	return nil
}
