package definitions

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/gateway/management/preview"
	"github.com/polylog-broker/polylog/gateway/migration/importstate"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/delay"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A vhost is deleted in three steps (docs/internals/access.md). First it is marked in the access
// table, which closes its connections. Then its contents are removed, in transactions that are
// conditional on the mark, so that a slow node cannot harm a new vhost of the same name. A little
// later, anything that the closing connections wrote is removed, and then the mark.

const (
	// DeletionGrace is how long the connections of a deleted vhost may take to close.
	DeletionGrace = 10 * time.Second
	sweepStep     = time.Second
)

// DeleteVhost marks a served or unserved vhost as deleted, and empties it.
func DeleteVhost(c *api.Call, runner *links.Runner, name string) (any, error) {
	mark := c.Table.DeleteVhost
	v, isServed := c.Table.Vhost(name)
	if !v.Fixed && c.NodesNaming != nil {
		// Such a node would keep its connections, and confirm messages for the deleted vhost.
		if nodes := c.NodesNaming(name); len(nodes) > 0 {
			return nil, &access.FixedError{What: "vhost", Name: name, File: "the settings of " + strings.Join(nodes, ", ")}
		}
	}
	if !isServed {
		unserved, err := c.UnservedVhosts()
		if err != nil {
			return nil, err
		}
		if !slices.Contains(unserved, name) {
			return nil, api.Absent(api.ErrNotFound, "vhost", name)
		}
		mark = c.Table.DeleteUnservedVhost
	}
	return c.Guard(func() ([]api.Effect, error) { return preview.Vhost(c, runner, name) }, func() (api.Reply, error) {
		if err := mark(c.Ctx, c.By(), name); err != nil {
			return api.Reply{}, err
		}
		return api.NoContent, emptyVhost(c.Ctx, c.Broker, name)
	})
}

// emptyVhost removes the contents of a vhost that is marked as deleted. Otherwise it does nothing.
func emptyVhost(ctx context.Context, b *api.Broker, name string) error {
	for {
		marked, ok := b.Table.WhileDeleting(name)
		if !ok {
			return nil
		}
		if err := removeContents(ctx, b, name, marked); !errors.Is(err, logstore.ErrConflict) {
			return err
		}
	}
}

// removeContents empties the views that Broker.UnservedVhosts checks, and ends the vhost's
// transactions.
func removeContents(ctx context.Context, b *api.Broker, name string, marked logstore.Condition) error {
	// Delete the sessions first, because a will could create a topic.
	if err := b.Sessions.DeleteNamespace(ctx, name, marked); err != nil {
		return err
	}
	if err := b.Router.DeleteNamespace(ctx, name, marked); err != nil {
		return err
	}
	topics, err := b.Topics.List(name)
	if err != nil {
		return err
	}
	for _, queues := range []bool{true, false} { // queues go first, because a queue that is cut over protects its topics
		err = api.InParallel(topics, func(t *topic.Topic) error {
			if t.Internal || t.IsQueue() != queues {
				return nil
			}
			if err := b.Topics.Delete(ctx, t, marked); !api.IsGone(err) {
				return err
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	if err := b.Policies().DeleteVhost(ctx, name, marked); err != nil {
		return err
	}
	if err := b.Schemas.DeleteVhost(ctx, name, marked); err != nil {
		return err
	}
	if err := b.Transactions.DeleteNamespace(ctx, name, marked); err != nil {
		return err
	}
	if err := b.Groups.DeleteNamespace(ctx, name, marked); err != nil {
		return err
	}
	if err := importstate.Forget(ctx, b.Store, name, marked); err != nil {
		return err
	}
	return delay.DeleteNamespace(ctx, b.Topics, name, marked)
}

// finishDeletion empties a vhost that is marked as deleted, and frees its name.
func finishDeletion(ctx context.Context, b *api.Broker, name string) error {
	if _, ok := b.Table.WhileDeleting(name); !ok {
		return nil
	}
	if err := emptyVhost(ctx, b, name); err != nil {
		return err
	}
	return b.Table.ForgetVhost(ctx, name)
}

// dropLeftDelayed removes the delayed messages that earlier releases left behind when they deleted
// a vhost. An unserved vhost still has its topics or exchanges, and keeps its messages.
func dropLeftDelayed(ctx context.Context, b *api.Broker, name string) error {
	absent, ok := b.Table.WhileAbsent(name)
	if !ok || slices.Contains(b.Router.Namespaces(), name) {
		return nil
	}
	topics, err := b.Topics.List(name)
	if err == nil && len(topics) == 0 {
		err = delay.DeleteNamespace(ctx, b.Topics, name, absent)
	}
	// A conflict means that another call has created the vhost. Corruption is reported by the store,
	// and must not prevent creating vhosts.
	if errors.Is(err, logstore.ErrConflict) || errtype.Is[*logstore.CorruptError](err) {
		return nil
	}
	return err
}

// NewVhostSweeper returns a periodic task that finishes the deletion of vhosts, even after a crash.
// The task returns the delay before its next run, and must not run concurrently.
func NewVhostSweeper(b *api.Broker) func(context.Context) (time.Duration, error) {
	var seen map[string]time.Time
	return func(ctx context.Context) (_ time.Duration, err error) {
		earlier, now := seen, b.Now()
		seen = map[string]time.Time{}
		for _, name := range b.Table.DeletingVhosts() {
			if seen[name] = cmp.Or(earlier[name], now); now.Sub(seen[name]) >= DeletionGrace {
				err = errors.Join(err, finishDeletion(ctx, b, name))
				delete(seen, name)
			}
		}
		return sweepStep, err
	}
}
