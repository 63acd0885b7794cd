package management

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A vhost is deleted in three steps. The table marks it, which ends its connections. Its contents
// are removed, in transactions that have the mark as their condition, so that a slow node cannot
// harm a new vhost of the same name. A little later the contents are removed once more, with all
// that the closing connections still wrote, and then the mark (decision 76).

const (
	// deletionGrace is how long the connections of a deleted vhost may take to end.
	deletionGrace = 10 * time.Second
	sweepStep     = time.Second
	// workers bounds the transactions that one call has under way. They share the disk's syncs.
	workers = 64
)

// inParallel calls do for each value, and returns the first error.
func inParallel[T any](values []T, do func(T) error) error {
	return logstore.TryInParallel(nil, workers, len(values), func(i int) error { return do(values[i]) })
}

// emptyVhost removes the contents of a vhost that is marked as deleted. Otherwise it does nothing.
func (a *API) emptyVhost(ctx context.Context, name string) error {
	for {
		marked, ok := a.table.WhileDeleting(name)
		if !ok {
			return nil
		}
		if err := a.removeContents(ctx, name, marked); !errors.Is(err, logstore.ErrConflict) {
			return err
		}
	}
}

func (a *API) removeContents(ctx context.Context, name string, marked logstore.Condition) error {
	// The sessions are first, because a will could create a topic.
	if err := a.Sessions.DeleteNamespace(ctx, name, marked); err != nil {
		return err
	}
	if err := a.Router.DeleteNamespace(ctx, name, marked); err != nil {
		return err
	}
	topics, err := a.Topics.List(name)
	if err != nil {
		return err
	}
	err = inParallel(topics, func(t *topic.Topic) error {
		if t.Internal {
			return nil
		}
		if err := a.Topics.Delete(ctx, t, marked); !isGone(err) {
			return err
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := a.policies().DeleteVhost(ctx, name, marked); err != nil {
		return err
	}
	return a.Groups.DeleteNamespace(ctx, name, marked)
}

// finishDeletion empties a vhost that is marked as deleted, and frees its name.
func (a *API) finishDeletion(ctx context.Context, name string) error {
	if _, ok := a.table.WhileDeleting(name); !ok {
		return nil
	}
	if err := a.emptyVhost(ctx, name); err != nil {
		return err
	}
	return a.table.ForgetVhost(ctx, name)
}

// NewVhostSweeper returns a round that finishes the deletion of vhosts, also after a crash. The round
// returns when it is due again. One goroutine calls it.
func (a *API) NewVhostSweeper() func(context.Context) (time.Duration, error) {
	var seen map[string]time.Time
	return func(ctx context.Context) (_ time.Duration, err error) {
		earlier, now := seen, a.Now()
		seen = map[string]time.Time{}
		for _, name := range a.table.DeletingVhosts() {
			if seen[name] = cmp.Or(earlier[name], now); now.Sub(seen[name]) >= deletionGrace {
				err = errors.Join(err, a.finishDeletion(ctx, name))
				delete(seen, name)
			}
		}
		return sweepStep, err
	}
}
