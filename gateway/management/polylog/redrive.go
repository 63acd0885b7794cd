package polylog

import (
	"context"
	"fmt"
	"math"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func onDeadLetters(p *httpcall.Parameters, do func(*call, *queue.Queue, queue.Letters) (any, error)) queueAction {
	which := queue.Letters{Origin: p.Text("origin"), Reason: p.Text("reason"), Limit: p.Number("count", 1, math.MaxInt64, math.MaxInt64)}
	if p.Has("offset") || p.Has("partition") {
		p.Require("offset")
		which.At = new(position(p))
	}
	before := p.Text("before")
	return func(c *call, q *queue.Queue) (_ any, err error) {
		if shards := q.Topic().Shards; before != "" {
			if which.Before, err = c.parseOffsets(shards, "before", before); err != nil {
				return nil, err
			}
		}
		if which.At != nil {
			if err := completePosition(q, which.At); err != nil {
				return nil, err
			}
		}
		return do(c, q, which)
	}
}

func redrive(p *httpcall.Parameters) queueAction {
	return onDeadLetters(p, func(c *call, q *queue.Queue, which queue.Letters) (any, error) {
		if err := c.allowRedrive(q, which.Origin); err != nil {
			return nil, err
		}
		done, err := q.RedriveLetters(c.Ctx, which)
		return done, after(done.Moved, "moved", err)
	})
}

// allowRedrive requires the put permission on the origin queue. If no origin is given, it requires
// put on all queues, because any publisher can write the header that names a dead letter's origin.
// An undelivered message needs no such check, because the broker recorded its destination when its
// publisher was authorized.
func (c *call) allowRedrive(q *queue.Queue, origin string) error {
	if q.Topic().Undelivered {
		return nil
	}
	if origin != "" {
		return c.Queues.Allow(c.Principal, access.Put, origin)
	}
	return c.Principal.AllowForwarding(nil, access.Topic(q.Topic()), "", nil)
}

// redriveGroup delivers a share group's failed records again.
func redriveGroup(p *httpcall.Parameters) topicAction {
	most, withRetries := p.Number("count", 1, math.MaxInt64, math.MaxInt64), p.Choice("include", "retrying") != ""
	return func(c *call, t *topic.Topic) (any, error) {
		if _, err := c.Groups.IsShareGroup(c.Vhost, c.Path["group"]); err != nil {
			return nil, err
		}
		done, err := c.Queues.RedriveShare(c.Ctx, t, c.Path["group"], most, withRetries)
		return done, after(done.Redriven, "redriven", err)
	}
}

func dropDeadLetters(p *httpcall.Parameters) queueAction {
	return onDeadLetters(p, func(c *call, q *queue.Queue, which queue.Letters) (any, error) {
		n, err := q.DropFailed(c.Ctx, which)
		return map[string]int64{"dropped": n}, after(n, "dropped", err)
	})
}

// after adds the call's progress to an error.
func after(n int64, done string, err error) error {
	if err != nil && n > 0 {
		return fmt.Errorf("after %d messages were %s: %w", n, done, err)
	}
	return err
}

func onOneMessage(done string, do func(*queue.Queue, context.Context, queue.Position) error) func(*httpcall.Parameters) queueAction {
	return func(p *httpcall.Parameters) queueAction {
		p.Require("offset")
		at := position(p)
		return func(c *call, q *queue.Queue) (any, error) {
			if err := completePosition(q, &at); err != nil {
				return nil, err
			}
			return map[string]int{done: 1}, do(q, c.Ctx, at)
		}
	}
}

// completePosition fills in the partition of a queue that has only one.
func completePosition(q *queue.Queue, at *queue.Position) error {
	if n := len(q.Topic().Grown().Shards); at.Partition == queue.AllPartitions && n > 1 {
		return api.BadRequest("'partition' is missing: the queue has %d partitions", n)
	}
	at.Partition = max(at.Partition, 0)
	return nil
}

func position(p *httpcall.Parameters) queue.Position {
	return queue.Position{
		Partition: int(p.Number("partition", 0, math.MaxInt32, queue.AllPartitions)),
		Offset:    p.Number("offset", 0, math.MaxInt64, 0),
	}
}
