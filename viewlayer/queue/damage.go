package queue

import (
	"slices"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
)

// damageGrace is how long consumers get to settle earlier messages before an unrepairable record
// cancels them. Without it, those messages would be requeued and redelivered forever.
const damageGrace = 5 * time.Second

// FailingSink is a Sink that can tell its client why deliveries have stopped.
type FailingSink interface {
	Sink
	// Failed reports that the next message cannot be read. The sink is expected to cancel its
	// consumer.
	Failed(err error)
}

func isDamage(err error) bool { return errtype.Is[*logstore.CorruptError](err) }

// reportDamage notifies the consumers if a dispatch failed on a corrupt record. retries is the
// number of earlier failed attempts, which are fullRetry apart.
func (q *Queue) reportDamage(err error, retries int) {
	if !isDamage(err) || q.out.Load() > 0 && time.Duration(retries)*fullRetry < damageGrace {
		return
	}
	q.mu.Lock()
	consumers := slices.Clone(q.consumers)
	q.mu.Unlock()
	for _, c := range consumers {
		if sink, fails := c.sub.Sink.(FailingSink); fails {
			sink.Failed(err)
		}
	}
}

func (q *Queue) hasConsumersHere() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.consumers) > 0
}
