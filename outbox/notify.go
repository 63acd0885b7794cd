package outbox

import (
	"context"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/outbox/internal/pause"
)

// Listener receives PostgreSQL's notifications, for which database/sql has no method. Package
// outboxpgx has one.
type Listener interface {
	// Listen calls wake once it listens on the channel, and then for each notification. It
	// returns when ctx ends or the connection fails.
	Listen(ctx context.Context, channel string, wake func()) error
}

// listen wakes the relay on notifications until ctx ends.
func (r *relay[Tx]) listen(ctx context.Context) {
	for {
		err := r.opts.Listener.Listen(ctx, r.table, func() { signal(r.wake) })
		if ctx.Err() != nil {
			return
		}
		r.log.Warn("outbox: database notifications are unavailable; the relay is polling instead", "error", err)
		pause.For(ctx, 2*time.Second)
	}
}

// notifyLimit bounds the notifications of one process to 200 a second, with bursts of 50.
// PostgreSQL commits transactions that notify one at a time, which would bound the service's
// throughput. A relay that is woken this often finds the other messages too.
type notifyLimit struct {
	mu   sync.Mutex
	paid time.Time // when the notifications so far would have been sent at the steady rate
}

const (
	notifyEvery = 5 * time.Millisecond
	notifyBurst = 50
)

func (l *notifyLimit) allow() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if l.paid.Before(now) {
		l.paid = now
	}
	if l.paid.Sub(now) >= notifyBurst*notifyEvery {
		return false
	}
	l.paid = l.paid.Add(notifyEvery)
	return true
}
