package kafka

import (
	"errors"
	"sync"

	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// A producer whose EndTxn times out gives up the connection, repeats the request on a new one and
// begins its next transaction. The first request may still arrive, and without KIP-890 only its
// connection shows that it is not meant for that transaction.

// errLateEnd closes the connection, because a producer that does still use it then retries on a
// new one. After an error code it would retry on the same connection for ever.
var errLateEnd = errors.New("the producer has moved to a newer connection")

// txnSessionsKept is how many producers are remembered at least, and half as many as at most.
const txnSessionsKept = 1 << 15

// txnConnections remembers the newest connection on which each producer has begun or ended a
// transaction.
type txnConnections struct {
	mu            sync.Mutex
	recent, older map[transaction.Session]int64 // to connection.serial
}

func (t *txnConnections) note(s transaction.Session, c *connection) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.recent == nil || len(t.recent) >= txnSessionsKept {
		t.recent, t.older = map[transaction.Session]int64{}, t.recent
	}
	t.recent[s] = max(t.recent[s], t.older[s], c.serial)
}

// hasLeft reports whether the producer has used a newer connection.
func (t *txnConnections) hasLeft(s transaction.Session, c *connection) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return max(t.recent[s], t.older[s]) > c.serial
}
