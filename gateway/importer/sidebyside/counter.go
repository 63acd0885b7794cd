package sidebyside

import (
	"errors"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

const (
	// countsAtOnce is how many passive declarations are pipelined.
	countsAtOnce = 100
	// countTimeout is how long one queue of a cluster may delay the counts of the others. RabbitMQ
	// 3.13 takes over a minute to report that a queue's node is down.
	countTimeout = 2 * time.Second
	// timeoutsMax limits the timeouts in one call, and overdueMax the channels that they occupy.
	timeoutsMax, overdueMax = 3, 100
)

// count is what a broker reports about a queue.
type count struct {
	exists           bool
	consumers, ready int64
	isUnknown        bool // the queue has not responded in time
}

// counter counts messages and consumers with passive declarations, because RabbitMQ's API lags by
// seconds. It belongs to one goroutine.
type counter struct {
	conn        *amqpclient.Channel // keeps the connection open
	ch          *amqpclient.Channel // nil after a refusal has closed it
	isImpatient bool                // countTimeout applies
	// overdue holds the channels that are still waiting for a queue. That queue is skipped until it
	// responds.
	overdue map[string]*amqpclient.Channel
}

var errOverdue = errors.New("the queue does not respond")

// count returns a count for each name. A queue that is refused counts as absent.
func (c *counter) count(names []string) (counts []count, err error) {
	c.dropAnswered()
	isOverdue := func(name string) bool { return c.overdue[name] != nil }
	for timeouts := 0; len(counts) < len(names); {
		batch := names[len(counts):min(len(counts)+countsAtOnce, len(names))]
		if i := slices.IndexFunc(batch, isOverdue); i == 0 || timeouts == timeoutsMax {
			counts = append(counts, count{isUnknown: true})
			continue
		} else if i > 0 {
			batch = batch[:i]
		}
		switch counts, err = c.appendCounts(counts, batch); {
		case errors.Is(err, errOverdue):
			c.overdue[names[len(counts)]], c.ch = c.ch, nil
			timeouts++
		case err != nil:
			c.dropChannel()
			if e, ok := errors.AsType[*amqpclient.CloseError](err); !ok || e.Scope != amqpclient.OfChannel {
				return nil, err
			}
			counts = append(counts, count{})
		}
	}
	return counts, nil
}

// appendCounts appends the counts of queues, and stops at the first queue that fails.
func (c *counter) appendCounts(counts []count, names []string) (_ []count, err error) {
	if c.ch == nil {
		if c.ch, err = c.conn.Sibling(); err != nil {
			return counts, err
		}
	}
	var requests []wire.Method
	for _, name := range names {
		requests = append(requests, &wire.QueueDeclare{Queue: []byte(name), Passive: true})
	}
	err = c.ch.Send(requests...)
	for i := 0; err == nil && i < len(requests); i++ {
		var ok *wire.QueueDeclareOk
		if ok, err = c.await(); err == nil {
			counts = append(counts, count{exists: true, consumers: int64(ok.ConsumerCount), ready: int64(ok.MessageCount)})
		}
	}
	return counts, err
}

func (c *counter) await() (*wire.QueueDeclareOk, error) {
	if !c.isImpatient || len(c.overdue) >= overdueMax {
		return amqpclient.Await[*wire.QueueDeclareOk](c.ch)
	}
	e, err := c.ch.Next(time.After(countTimeout))
	if ok, is := e.Method.(*wire.QueueDeclareOk); is || err != nil {
		return ok, err
	}
	return nil, errOverdue
}

func (c *counter) dropAnswered() {
	waiting := map[string]*amqpclient.Channel{}
	for name, ch := range c.overdue {
		if e, err := ch.Poll(); e.Method == nil && err == nil {
			waiting[name] = ch
		} else {
			ch.Drop()
		}
	}
	c.overdue = waiting
}

func (c *counter) dropChannel() {
	if c.ch != nil {
		c.ch.Drop()
		c.ch = nil
	}
}

func (c *counter) close() {
	c.dropChannel()
	for _, ch := range c.overdue {
		ch.Drop()
	}
}
