package queueapi

import (
	"context"
	"fmt"
	"math"

	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// onLetters reads the parameters that choose dead letters.
func onLetters(p *httpcall.Parameters, do func(context.Context, permit, *queue.Queue, queue.Letters) (any, error)) action {
	which := queue.Letters{Origin: p.Text("origin"), Reason: p.Text("reason"), Limit: p.Number("count", 1, math.MaxInt64, math.MaxInt64)}
	if p.Has("offset") || p.Has("partition") {
		p.Require("offset")
		which.At = new(position(p))
	}
	return func(ctx context.Context, by permit, q *queue.Queue) (any, error) {
		if which.At != nil {
			if err := completePosition(q, which.At); err != nil {
				return nil, err
			}
		}
		return do(ctx, by, q, which)
	}
}

func redrive(p *httpcall.Parameters) action {
	return onLetters(p, func(ctx context.Context, by permit, q *queue.Queue, which queue.Letters) (any, error) {
		if err := by.allowRedrive(q, which.Origin); err != nil {
			return nil, err
		}
		done, err := q.RedriveLetters(ctx, which)
		return done, after(done.Moved, "moved", err)
	})
}

// allowRedrive asks for put on the origin. Without one it asks for put on all queues, because any
// publisher can write the header that names a letter's origin.
func (by permit) allowRedrive(q *queue.Queue, origin string) error {
	if origin != "" {
		return by.queues.Allow(by.Principal, access.Put, origin)
	}
	return by.AllowForwarding(nil, access.Topic(q.Topic()), "", nil)
}

func dropLetters(p *httpcall.Parameters) action {
	return onLetters(p, func(ctx context.Context, _ permit, q *queue.Queue, which queue.Letters) (any, error) {
		n, err := q.DropLetters(ctx, which)
		return map[string]int64{"dropped": n}, after(n, "dropped", err)
	})
}

// after adds to an error how far the call had come.
func after(n int64, done string, err error) error {
	if err != nil && n > 0 {
		return fmt.Errorf("after %d messages were %s: %w", n, done, err)
	}
	return err
}
