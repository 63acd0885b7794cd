package polylog

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

const (
	moveTimeout    = 30 * time.Second
	moveTimeoutMax = 10 * time.Minute
)

// Moved is the answer to move. It has one of the two groups.
type Moved struct {
	Queue     string `json:"queue"`
	ToGroup   string `json:"to_group,omitempty"`
	FromGroup string `json:"from_group,omitempty"`
	DryRun    bool   `json:"dry_run"`
	queue.Moved
}

func move(p *httpcall.Parameters) queueAction {
	answer := Moved{ToGroup: p.Text("to-group"), FromGroup: p.Text("from-group"), DryRun: p.IsDryRun()}
	if (answer.ToGroup == "") == (answer.FromGroup == "") {
		p.Refuse("to-group", "or 'from-group' must be given, and not both")
	}
	timeout, err := time.ParseDuration(cmp.Or(p.Text("timeout"), moveTimeout.String()))
	if err != nil || timeout <= 0 || timeout > moveTimeoutMax {
		p.Refuse("timeout", fmt.Sprintf("must be a duration such as 30s, above 0 and at most %v", moveTimeoutMax))
	}
	m := queue.Move{Group: answer.ToGroup + answer.FromGroup, Timeout: timeout, DryRun: answer.DryRun}
	direction := (*queue.Queue).MoveToGroup
	if answer.FromGroup != "" {
		direction = (*queue.Queue).MoveFromGroup
	}
	return func(c *call, q *queue.Queue) (_ any, err error) {
		if err := c.Principal.Allow(access.Read, access.Group(m.Group)); err != nil {
			return nil, err
		}
		if t := q.Topic().Latest(); answer.FromGroup != "" && t.MovedTo == "" { // such a move changes settings
			if err := c.Principal.Allow(access.AlterConfigs, access.Topic(t)); err != nil {
				return nil, err
			}
		}
		answer.Queue = q.Topic().Name
		answer.Moved, err = direction(q, c.Ctx, m)
		if errors.As(err, new(*logstore.UnknownOutcomeError)) {
			err = fmt.Errorf("%w; the queue is on one of the two sides, and the move can be repeated", err)
		}
		return answer, err
	}
}
