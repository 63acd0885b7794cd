package amqpconn

// Under heavy publishing, the reader gets only short turns (package turnstile), and the publisher's
// goroutine would commit the one or two messages of each turn. A commit costs one append per queue,
// however few messages it has. A batch for many queues therefore waits for the reader's next turns.

const (
	// wideQueues is the number of queues per message from which one turn collects too few messages.
	wideQueues = 64
	// wideMessages is how many messages are worth the appends to that many queues.
	wideMessages = 128
	// idleTurnsMax is the number of turns without new messages that ends the wait. The first turn may
	// overlap with the reader's own.
	idleTurnsMax = 2
)

// awaitFlood yields for as long as the reader keeps adding to a small batch for many queues.
// Without busy publishers, that takes microseconds. The caller holds the lock, which is released
// during the wait.
func (p *committer[T]) awaitFlood(giveWay func()) {
	g := p.filling
	for idle := 0; g.isWide && g.count() < wideMessages && idle < idleTurnsMax && p.hurried == 0; idle++ {
		before := g.count()
		p.mu.Unlock()
		giveWay()
		p.mu.Lock()
		if g.count() > before {
			idle = -1
		}
	}
}
