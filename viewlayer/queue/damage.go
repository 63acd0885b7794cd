package queue

import (
	"errors"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

// damageGrace is how long consumers may take to settle the messages before damage that the log
// cannot heal. Those messages would otherwise be requeued and delivered again for ever.
const damageGrace = 5 * time.Second

// FailingSink is a Sink that can tell its client why deliveries have stopped.
type FailingSink interface {
	Sink
	// Failed says that the next message cannot be read. The sink is expected to cancel its consumer.
	Failed(err error)
}

func isDamage(err error) bool { return errors.As(err, new(*logstore.CorruptError)) }

// reportDamage tells the consumers if a dispatch has failed on damage. retries counts the failed
// dispatches before it, which are fullRetry apart.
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
