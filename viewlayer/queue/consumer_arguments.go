package queue

import (
	"math"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

const argConsumerPriority = "x-priority"

type terms struct {
	priority int64
	timeout  time.Duration // consumer timeout; 0: none; negative: the queue's
}

func (q *Queue) parseTerms(args message.Table) (terms, error) {
	a, t := arguments{queue: q.t.Name, table: args}, terms{timeout: -1}
	t.priority, _ = a.number(argConsumerPriority, math.MinInt64, math.MaxInt64)
	if ms, ok := a.number(argTimeout, 0, message.TTLMax); ok {
		t.timeout = millis(ms)
	}
	if _, ok := args.Get(argStreamOffset); ok {
		a.refuse(argStreamOffset, "it requires a stream, or a queue with ack.policy=retain")
	}
	return t, a.err
}

// timeout returns how long the claim may be held; 0 means forever.
func (c *claim) timeout() time.Duration {
	if c.h == c.q.v.autoAcks.holder {
		return 0 // no client holds it
	}
	if c.c != nil && c.c.timeout >= 0 {
		return c.c.timeout
	}
	return c.q.rules().timeout
}
