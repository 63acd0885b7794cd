package polylog

import (
	"cmp"
	"fmt"
	"net/http"

	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// queueAction is an action on the queue that the path names.
type queueAction = func(*call, *queue.Queue) (answer any, err error)

// onQueue returns an action that rejects unknown parameters, and finds the path's queue.
func onQueue(read func(*httpcall.Parameters) queueAction) action {
	return strict(func(p *httpcall.Parameters) action {
		act := read(p)
		return func(c *call) (any, error) {
			q, err := c.Queues.Find(c.Vhost, c.Path["topic"], "")
			if err != nil {
				return nil, err
			}
			return act(c, q)
		}
	})
}

type Paused struct {
	Queue     string          `json:"queue"`
	Paused    bool            `json:"paused"`
	Unsettled queue.Unsettled `json:"unsettled,omitzero"`
}

func (c *call) pause(q *queue.Queue) (any, error) {
	if err := q.Pause(c.Ctx); err != nil {
		return nil, err
	}
	unsettled, err := q.Unsettled(c.Ctx)
	return Paused{q.Topic().Name, true, unsettled}, err
}

func (c *call) resume(q *queue.Queue) (any, error) {
	return Paused{Queue: q.Topic().Name}, q.Resume(c.Ctx)
}

type Purged struct {
	Purged      int64    `json:"purged"`                // ready, or waiting for a retry
	Parked      int64    `json:"parked,omitempty"`      // dead letters that no target had accepted
	Undelivered int64    `json:"undelivered,omitempty"` // the queue's messages in __undelivered
	DryRun      bool     `json:"dry_run,omitempty"`
	Warnings    []string `json:"warnings,omitempty"`
}

func purge(p *httpcall.Parameters) queueAction {
	dryRun := p.IsDryRun()
	return func(c *call, q *queue.Queue) (any, error) { return c.purge(q, dryRun) }
}

func (c *call) purge(q *queue.Queue, dryRun bool) (any, error) {
	t, do := q.Topic(), q.PurgeAll
	if dryRun {
		do = q.CountPurge
	}
	n, err := do(c.Ctx)
	switch {
	case errtype.Is[*queue.InUseError](err):
		return nil, httpcall.Refuse(http.StatusConflict, "%v", err)
	case !dryRun:
		err = after(n.Waiting+n.Parked+n.Kept, "purged", err)
	}
	p := Purged{Purged: n.Waiting, Parked: n.Parked, Undelivered: n.Kept, DryRun: dryRun}
	if kept := c.Records(t); kept > 0 && t.HasReaderMark() {
		p.Warnings = []string{fmt.Sprintf("the queue keeps purged messages for its Kafka and MQTT readers (%d in this topic); "+
			"'polylog topic show' names the slowest", kept)}
	} else if kept > 0 && t.AckPolicy != topic.Delete {
		p.Warnings = []string{fmt.Sprintf("ack.policy=%s keeps purged messages on disk (%d in this topic); to "+
			"free the space, lower retention.ms or set ack.policy=delete", t.AckPolicy, kept)}
	}
	return p, err
}

type Peeked struct {
	Messages []Message `json:"messages"`
	More     bool      `json:"more"` // further messages are ready
}

func peek(p *httpcall.Parameters) queueAction {
	from, page := position(p), readPage(p, 10)
	return func(c *call, q *queue.Queue) (any, error) {
		peeked := Peeked{Messages: []Message{}}
		var undescribed error
		err := q.Peek(c.Ctx, from, func(d *queue.Delivery) (goOn bool) {
			if peeked.More = page.Full(); peeked.More {
				return false
			}
			origin := d.Origin(message.Origin{Topic: d.Queue.Topic().Name, Counted: d.Queue.Counted()})
			origin.Acquired, origin.Failed = d.Acquired, d.Failed // an operator sees these counters in every type of queue
			var m Message
			m, undescribed = page.Describe(d.Record, d.Timestamp, origin)
			peeked.Messages = append(peeked.Messages, m)
			return undescribed == nil
		})
		return peeked, cmp.Or(err, undescribed)
	}
}
