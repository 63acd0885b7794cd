package kafka

import (
	"errors"
	"sync"

	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// A producer whose EndTxn times out closes the connection, retries the request on a new one and
// begins its next transaction. The first request may still arrive, and without KIP-890 only its
// connection shows that it is not meant for that transaction. The new connection may have gone to
// another node, if the brokers have changed meanwhile.

// errLateEnd closes the connection, because a producer that still uses it then retries on a new
// one. After an error code it would retry on the same connection forever.
var errLateEnd = errors.New("rejected EndTxn on an old connection: the producer may have moved to a newer one")

// txnSessionsKept is the minimum number of remembered producers. The maximum is twice that.
const txnSessionsKept = 1 << 15

// presence records that a client was on a connection at a time.
type presence struct {
	serial      int64 // higher for a connection that the server accepted later
	leaderEpoch int32 // Options.LeaderEpoch at that time
}

// txnConnections remembers the newest connection on which each producer has begun or ended a
// transaction.
type txnConnections struct {
	mu            sync.Mutex
	recent, older map[transaction.Session]presence
}

// noteProducer records a producer's connection. Call it before responding to a request that begins
// or ends a transaction.
func (c *connection) noteProducer(s transaction.Session) {
	t, now := &c.server.txnConnections, presence{c.accepted.serial, c.server.opts.LeaderEpoch()}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.recent == nil || len(t.recent) >= txnSessionsKept {
		t.recent, t.older = map[transaction.Session]presence{}, t.recent
	}
	if last := t.last(s); last.serial > now.serial {
		now = last
	}
	t.recent[s] = now
}

func (t *txnConnections) last(s transaction.Session) presence {
	if p, ok := t.recent[s]; ok {
		return p
	}
	return t.older[s]
}

// checkProducer returns errLateEnd if the producer has used a newer connection, or if the brokers
// have changed since it was last known to use this one.
func (c *connection) checkProducer(s transaction.Session) error {
	t, leaderEpoch := &c.server.txnConnections, c.server.opts.LeaderEpoch()
	t.mu.Lock()
	defer t.mu.Unlock()
	last := t.last(s)
	if last.serial < c.accepted.serial {
		last = c.accepted
	}
	if last != (presence{c.accepted.serial, leaderEpoch}) {
		return errLateEnd
	}
	return nil
}
