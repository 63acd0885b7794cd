package sidebyside

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/links/pump"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/tick"
)

// WasJoined reports whether the node remembers a migration of the vhost.
func (b *Bridge) WasJoined(ctx context.Context, name string) (bool, error) {
	stored, err := b.storedAgreed(ctx, name)
	return stored.Source != "", err
}

// WasFinished reports whether -finish has ended the migration of a vhost that is not joined. Unlike
// WasJoined, it fails if the node's user has no access to the vhost.
func (b *Bridge) WasFinished(ctx context.Context, name string) (bool, error) {
	node := b.vhost(name).sides[here]
	if err := node.get(ctx, node.importPath("agreed"), new(importapi.Agreed)); err != nil && statusOf(err) != http.StatusNotFound {
		return false, err
	}
	memory, err := b.RecallMigrated(ctx, name)
	return memory != nil, err
}

func (b *Bridge) storedAgreed(ctx context.Context, name string) (stored importapi.Agreed, err error) {
	node := b.vhost(name).sides[here]
	if err := node.get(ctx, node.importPath("agreed"), &stored); !isRefusal(err) {
		return stored, err
	}
	return stored, nil // the node is older, or lacks the vhost
}

// Dismantle deletes a vhost's proxy queues and ingress exchanges, and drains its relays. No
// importer may be running. A queue that stays at the source keeps its ingress exchanges, because
// its messages name them for retries.
func (b *Bridge) Dismantle(ctx context.Context, name string) error {
	v := b.vhost(name)
	if err := b.AwaitUnlocked(ctx, name); err != nil {
		return err
	}
	if err := cmp.Or(v.pauseBlockedLinks(ctx), v.checkRelayBindings(ctx)); err != nil {
		return err
	}
	for _, s := range v.sides {
		t, err := s.list(ctx)
		if err != nil {
			return err
		}
		var queues, exchanges []string
		kept := b.ingressesThatStay(t.Topology)
		for _, q := range t.Queues {
			if _, isProxyQueue := originalOf(q.Name); isProxyQueue {
				queues = append(queues, q.Name)
			}
		}
		for _, x := range t.Exchanges {
			if IsOwn(x.Name) && x.Name != markName && !kept[x.Name] { // the mark exchange stays as long as the agreed state does
				exchanges = append(exchanges, x.Name)
			}
		}
		if err := cmp.Or(s.removeAll(ctx, "queues", queues), s.removeAll(ctx, "exchanges", exchanges)); err != nil {
			return err
		}
	}
	_, err := v.drainRelays(ctx)
	return err
}

// AwaitUnlocked fails if an importer is running in a vhost.
func (b *Bridge) AwaitUnlocked(ctx context.Context, name string) error {
	for _, s := range b.vhost(name).sides {
		if err := s.awaitUnlocked(ctx); err != nil {
			return err
		}
	}
	return nil
}

// awaitUnlocked waits for a broker that is still deleting the lock queue of an importer that has
// just exited.
func (s side) awaitUnlocked(ctx context.Context) error {
	for began := time.Now(); ; {
		if _, err := s.freeLock(ctx); !errtype.Is[lockedError](err) || time.Since(began) > 3*takeoverPause {
			return err
		}
		if tick.Sleep(ctx, pump.QuietTime) != nil {
			return context.Cause(ctx)
		}
	}
}

// Clients returns the connections that the source still has in a vhost.
func (b *Bridge) Clients(ctx context.Context, name string) ([]importapi.Client, error) {
	return b.vhost(name).clients(ctx)
}

// survey reads the agreed state and both topologies. The state is nil after an error, and if the
// source was reset or refuses the user (see Recall).
func (v *vhost) survey(ctx context.Context) (stored *agreed, views [2]*view, err error) {
	m, err := v.Recall(ctx, v.name)
	if m == nil {
		return nil, views, err
	}
	for _, w := range bothSides {
		if views[w], err = v.view(ctx, w); err != nil {
			return nil, views, err
		}
	}
	return m.stored, views, nil
}

// Uncopied returns the queues and bindings that only the source has, or only Polylog for a
// rollback, unless the agreed state shows that they were deleted on the other broker.
//
// Only lasting objects count. Clients redeclare the others, and the agreed state does not show
// whether one that is not durable is new or was deleted.
func (b *Bridge) Uncopied(ctx context.Context, name string, isRollback bool) (uncopied []string, err error) {
	stored, views, err := b.vhost(name).survey(ctx)
	if stored == nil {
		return nil, err
	}
	from, to := views[there], views[here]
	if isRollback {
		from, to = to, from
	}
	isTopic := map[item]bool{} // RabbitMQ has no topics, so a rollback only warns of them
	for _, t := range from.boundTopics {
		isTopic[queueItem(t.Name)] = true
	}
	for i, o := range from.objects {
		wasDeleted := stored.has(o.version) || !isRollback && stored.has(stored.marked(pastObject, string(o.version)))
		if to.has(i) || wasDeleted || !o.isDurable || o.isTemporary() || o.exchange != nil { // a missing exchange gives publishers an error
			continue
		}
		text := o.name(name)
		if binding := o.binding; binding != nil {
			end := destinationItem(binding)
			if isTopic[end] || from.objects[end].isTemporary() && !to.has(end) {
				continue
			}
			if arguments := canonical(binding.Arguments, ""); arguments != "{}" {
				text += " with the arguments " + arguments
			}
		}
		uncopied = append(uncopied, text)
	}
	slices.Sort(uncopied)
	return uncopied, nil
}

// Forget removes a vhost's relays, then its report and agreed state from the node, and then the
// source's mark. The node keeps the history of the source's rules if the migration was finished
// rather than abandoned. Forget prints the report's losses, because nothing shows them afterwards.
func (b *Bridge) Forget(ctx context.Context, name string, isFinished bool) error {
	rows, err := b.vhost(name).reportedRows(ctx)
	if err != nil {
		return err
	}
	for _, row := range rows {
		for _, loss := range row.Lost {
			b.Warn(importapi.Object(row.Kind, row.Name, name) + ": " + loss.What)
		}
	}
	if err := b.vhost(name).removeRelays(ctx); err != nil {
		return err
	}
	node, source := b.vhost(name).sides[here], b.vhost(name).sides[there]
	if err := node.ask(ctx, http.MethodPost, node.importPath("report"), importapi.Report{Kind: importapi.KindRabbitMQ, Ended: true, Finished: isFinished}, nil); err != nil {
		return err
	}
	return source.remove(ctx, source.path("exchanges", markName))
}

// RollbackEffects returns the queues with a backlog that Kafka consumers could read twice after a
// rollback, and the topics that would no longer get the source's messages.
func (b *Bridge) RollbackEffects(ctx context.Context, name string) (retaining, topics []string, err error) {
	v := b.vhost(name)
	node, err := v.view(ctx, here)
	if err != nil {
		return nil, nil, err
	}
	for _, q := range node.queues {
		if q.Retains && q.Ready > 0 && b.IsThere(q.Name) && node.classes[q.Name] == shared {
			retaining = append(retaining, v.queueObject(q.Name))
		}
	}
	for _, t := range node.boundTopics {
		if b.IsChosen(t.Name) {
			topics = append(topics, importapi.Object("topic", t.Name, name))
		}
	}
	return retaining, topics, nil
}

// NonEmptyStreams returns the set of the node's selected streams that have messages.
func (b *Bridge) NonEmptyStreams(ctx context.Context, name string) (map[string]bool, error) {
	t, err := b.vhost(name).sides[here].list(ctx)
	streams := map[string]bool{}
	for _, q := range t.Queues {
		if isDeclaredStream(&q) && q.Ready > 0 && b.IsChosen(q.Name) {
			streams[q.Name] = true
		}
	}
	return streams, err
}

// Drain joins a vhost until the queues that are pinned to the source are empty here. It gives up if
// none of their messages is forwarded within the timeout. No importer may be running.
func (b *Bridge) Drain(ctx context.Context, name string, patience time.Duration) error {
	v := b.vhost(name)
	defer v.releaseAll()
	began := time.Now()
	return v.join(ctx, func(s *session) (bool, error) {
		var listed []struct {
			Name    string
			Ready   int64 `json:"messages_ready"`
			Unacked int64 `json:"messages_unacknowledged"`
		}
		if err := s.sides[here].get(ctx, s.sides[here].path("queues"), &listed); err != nil {
			return false, err
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		var blocker error
		for _, q := range listed {
			switch {
			case s.queues[q.Name] == nil:
			case q.Unacked > 0: // such a message is requeued when its client leaves
				blocker = errors.New(s.queueObject(q.Name) + " has messages that a client here has not acknowledged; stop that client")
			case q.Ready > 0 && blocker == nil: // the message may have been requeued since the poll counted
				blocker = errors.New(s.queueObject(q.Name) + " still has messages here")
			}
		}
		last := began // when a pump last took a message
		for name, q := range s.queues {
			if q.pump != nil && q.pump.carried.After(last) {
				last = q.pump.carried
			}
			switch object := importapi.Object("queue", name, s.name); {
			case !b.IsThere(name) && q.counts[here].ready > 0:
				blocker = errors.New(object + " would keep messages here; name it in -there, or in -except-queues")
			case !b.IsThere(name):
			case q.counts[here].consumers > 0:
				return false, fmt.Errorf("%s still has consumers here; move them back first", object)
			case q.counts[here].ready > 0 || q.trouble != "":
				blocker = errors.New(object + " still has messages here: " + cmp.Or(q.trouble, s.conflicts[object], "they are not forwarded"))
			}
		}
		if blocker != nil && time.Since(last) > patience {
			return false, blocker
		}
		return blocker == nil && time.Since(last) > 2*takeoverPause, nil
	})
}
