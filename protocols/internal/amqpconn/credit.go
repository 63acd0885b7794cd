package amqpconn

import "time"

// A consumer that was refused credit waits either for its own prefetch or for the channel's limits.
// In the first case, only a settlement of its own deliveries wakes it. In the second case it joins
// a waiting list, and the ledger wakes as many consumers as the channel has credit for.

// recheckAfter is how long the channel's credit may stay unused while consumers are waiting. A
// woken consumer whose queue has become empty never asks for credit, which nothing else reveals.
const recheckAfter = time.Millisecond

// space returns how many more deliveries the channel's limits allow. The caller holds the lock.
func (l *Ledger) space() int {
	if l.closed || l.stopped {
		return 0
	}
	space := l.most - l.live - l.reserved
	if l.limit > 0 {
		space = min(space, l.limit-l.used)
	}
	return space
}

// Reserve reserves credit for up to n messages to a consumer, and returns how many it granted.
func (l *Ledger) Reserve(c *Consumer, n int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n = l.credit(c, n); n > 0 && !c.NoAck {
		c.used += n
		l.used += n
		l.wokenInVain = 0
	}
	l.reserved += n
	return n
}

// Credit returns the credit that Reserve would grant, without reserving it.
func (l *Ledger) Credit(c *Consumer, n int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.credit(c, n)
}

// credit returns a consumer's available credit. If there is none, the consumer is woken when some
// becomes available. The caller holds the lock.
func (l *Ledger) credit(c *Consumer, n int) int {
	if !c.ready || l.closed {
		return 0
	}
	if !c.NoAck && c.Limit > 0 {
		if n = min(n, c.Limit-c.used); n <= 0 {
			c.full = true
			return 0
		}
	}
	if !c.NoAck || l.stopped {
		n = min(n, l.space())
	}
	if n <= 0 {
		if c.inLine == nil {
			c.inLine = l.line.PushBack(c)
		}
		return 0
	}
	return n
}

// Release returns credit that was reserved but not used.
func (l *Ledger) Release(c *Consumer, n int) {
	l.mu.Lock()
	l.unreserve(c, n)
	l.mu.Unlock()
}

func (l *Ledger) unreserve(c *Consumer, n int) {
	l.reserved -= n
	l.calm.Signal()
	if !c.NoAck {
		c.used -= n
		l.used -= n
	}
	l.recheckSoon()
}

// Free returns the credit of removed entries, and appends the consumers that can use it to dst.
func (l *Ledger) Free(es []Entry, dst []*Consumer) []*Consumer {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range es {
		c := es[i].consumer
		if c == nil {
			continue
		}
		c.used--
		l.used--
		if c.full {
			c.full = false
			dst = append(dst, c)
		}
	}
	return l.nextInLine(l.space(), dst)
}

// nextInLine moves up to n consumers from the waiting list to dst. The caller holds the lock.
func (l *Ledger) nextInLine(n int, dst []*Consumer) []*Consumer {
	for ; n > 0 && l.line.Len() > 0; n-- {
		c := l.line.Remove(l.line.Front()).(*Consumer)
		c.inLine = nil
		dst = append(dst, c)
	}
	l.recheckSoon()
	return dst
}

// recheckSoon schedules recheck if consumers are waiting although there is credit. The caller holds
// the lock.
func (l *Ledger) recheckSoon() {
	if l.line.Len() > 0 && !l.rechecking && l.space() > 0 {
		l.rechecking = true
		time.AfterFunc(recheckAfter, l.recheck)
	}
}

// recheck offers unused credit to the next waiting consumers. It doubles their number each time, so
// that it gets past thousands of consumers of empty queues in a few rounds.
func (l *Ledger) recheck() {
	var woken []*Consumer
	l.mu.Lock()
	l.rechecking = false
	if space := l.space(); space > 0 {
		woken = l.nextInLine(space+l.wokenInVain, nil)
		l.wokenInVain += len(woken)
	}
	l.mu.Unlock()
	wake(woken)
}

// change changes the channel's limits under the lock, and wakes all waiting consumers.
func (l *Ledger) change(f func()) {
	l.mu.Lock()
	f()
	woken := l.nextInLine(l.line.Len(), nil)
	l.mu.Unlock()
	wake(woken)
}

// SetPrefetch sets the prefetch of all consumers together. 0 means no limit.
func (l *Ledger) SetPrefetch(limit int) { l.change(func() { l.limit = limit }) }

// Admit allows deliveries to a consumer to start.
func (l *Ledger) Admit(c *Consumer) {
	l.mu.Lock()
	if !c.ready {
		c.ready = true
		l.admitted++
	}
	l.mu.Unlock()
	c.Wake()
}

// Dismiss gives a consumer no more credit.
func (l *Ledger) Dismiss(c *Consumer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.inLine != nil {
		l.line.Remove(c.inLine)
	}
	if c.ready {
		l.admitted--
	}
	c.ready, c.inLine = false, nil
}

// IsClosedTo reports whether a consumer that was admitted will never get credit again.
func (l *Ledger) IsClosedTo(c *Consumer) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !c.ready || l.closed
}

// SharesPrefetch reports whether other consumers can use up a consumer's prefetch.
func (l *Ledger) SharesPrefetch(c *Consumer) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !c.NoAck && l.limit > 0 && l.admitted > 1
}

func wake(cs []*Consumer) {
	for _, c := range cs {
		c.Wake()
	}
}
