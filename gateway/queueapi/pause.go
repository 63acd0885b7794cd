package queueapi

import (
	"context"

	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// Paused is the answer to pause and resume.
type Paused struct {
	Queue     string          `json:"queue"`
	Paused    bool            `json:"paused"`
	Unsettled queue.Unsettled `json:"unsettled,omitzero"`
}

func pause(*httpcall.Parameters) action {
	return func(ctx context.Context, _ permit, q *queue.Queue) (any, error) {
		if err := q.Pause(ctx); err != nil {
			return nil, err
		}
		unsettled, err := q.Unsettled(ctx)
		return Paused{q.Topic().Name, true, unsettled}, err
	}
}

func resume(*httpcall.Parameters) action {
	return func(ctx context.Context, _ permit, q *queue.Queue) (any, error) {
		return Paused{Queue: q.Topic().Name}, q.Resume(ctx)
	}
}
