package links

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
)

// A cleanup that cannot reach its broker is retried for cleanUpTime, with delays of up to
// cleanUpPause.
const cleanUpPause, cleanUpTime = 5 * time.Minute, 24 * time.Hour

// cleanUpGrace is how long a shutdown waits for a clean-up, which a restart would not resume. A
// trial typically ends by deleting its link and stopping the broker.
const cleanUpGrace = 3 * time.Second

// owns returns the name of the queue or session that a link creates for itself, or "". Several
// links may own one upstream's queue.
func (l *link) owns() string {
	switch {
	case l.err != nil || l.ID == "":
		return ""
	case l.kind == Bridge:
		return l.sessionID()
	case l.kind == Shovel && l.from.queue == "":
		return l.from.uris[0].vhost + "\x00" + l.ownQueue()
	case l.kind == FederatedExchange:
		return l.from.uris[0].vhost + "\x00" + l.upstreamQueue("", l.from.uris[0].vhost)
	}
	return ""
}

func (l *link) sourceAddress() string {
	if len(l.from.uris) == 0 {
		return ""
	}
	return l.from.uris[0].address
}

// cleanUp waits until a run has stopped, and deletes the objects that it created for itself. If
// that fails, it keeps retrying in the background.
func (r *run) cleanUp(ctx context.Context, isEdit bool) {
	<-r.ended
	// If a federation link has never run here, its queue may belong to the broker from which the
	// definition was imported.
	if r.owns() == "" || r.keepsUpstream || r.kind == FederatedExchange && (r.IsImported || r.raw == nil) {
		return
	}
	first, abort := context.WithCancel(context.WithoutCancel(ctx))
	defer abort()
	defer context.AfterFunc(ctx, func() {
		tick.Sleep(first, cleanUpGrace)
		abort()
	})()
	err := r.tryCleanUp(first, isEdit)
	if err == nil || errtype.Is[unlistedError](err) {
		return
	}
	r.b.Log.Warnf("%s was deleted, but its queue or session at the source may remain and keep collecting messages; retrying the cleanup for a day: %q", r.link, err)
	r.runner.running.Go(func() {
		for began, wait := time.Now(), defaultDelay; err != nil && time.Since(began) < cleanUpTime; wait = min(2*wait, cleanUpPause) {
			tick.Sleep(ctx, wait)
			if ctx.Err() != nil {
				return
			}
			err = r.tryCleanUp(ctx, isEdit)
		}
	})
}

func (r *run) tryCleanUp(ctx context.Context, isEdit bool) error {
	owners, leads := r.runner.ownersOf(r.owns())
	if !leads {
		return errors.New("this node is not the leader")
	}
	if slices.ContainsFunc(owners, func(l *link) bool { return l.sourceAddress() == r.sourceAddress() }) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	l := *r.link
	// A link's own objects are deleted even if its creator no longer exists. A federation queue's name
	// does not prove that the link created it, so deleting it needs the creator's permissions.
	if l.kind != FederatedExchange || !slices.ContainsFunc(l.from.uris, r.runner.isLocal) {
		l.Creator = nil
	}
	return (&run{link: &l, meter: r.meter, runner: r.runner, b: r.b}).try(ctx, func(a *attempt, ctx context.Context) error {
		if a.kind == Bridge {
			return a.endSessions(ctx)
		}
		if a.kind == Shovel && !isEdit && len(owners) == 0 && a.sourceAddress() != "" {
			if err := a.deleteImportedQueue(ctx); err != nil {
				return err
			}
		}
		from, err := a.reach(ctx, a.from.uris)
		if err != nil {
			return err
		}
		name := r.queueIn(from.uri().vhost)
		if isShared, err := a.isSourceOf(ctx, from, name, owners); isShared || err != nil {
			return err
		}
		switch {
		case a.awaitNoConsumer(ctx, from, name) != nil:
			a.b.Log.Warnf("%s leaves its queue %q in %s, because another consumer may be using it", a.link, name, placeOf(from))
		case isEdit:
			a.retire(ctx, from, name)
		default:
			return from.deleteQueue(ctx, name, false) // the funnel exchange is deleted with the queue
		}
		return nil
	})
}

// isSourceOf reports whether any of the links' addresses leads to the same broker as a side.
// Neither addresses nor broker names prove that, so it declares a temporary exchange and looks for
// it at each address.
func (a *attempt) isSourceOf(ctx context.Context, s side, queue string, links []*link) (bool, error) {
	if has, err := s.hasQueue(ctx, queue); len(links) == 0 || !has {
		return false, err
	}
	suffix := " " + rand.Text()[:12]
	d := exchange.Declaration{Name: fitted(queue, nameMax-len(suffix)) + suffix, Type: exchange.Fanout, Durable: true, Internal: true}
	if err := s.declareExchange(ctx, d); err != nil {
		return false, err
	}
	defer func() { _ = s.deleteExchange(ctx, d.Name) }() // a leftover exchange holds no messages
	for _, l := range links {
		other, err := a.reach(ctx, l.from.uris)
		if err != nil { // the error is not wrapped, because an unlisted address must cause a warning here
			return false, fmt.Errorf("cannot check whether %s uses the same source broker: %s", l, err.Error())
		}
		if has, err := other.hasExchange(ctx, d.Name); has || err != nil {
			return has, err
		}
	}
	return false, nil
}

// queueIn returns the queue that a shovel or a federated exchange creates in a vhost of its source.
func (r *run) queueIn(vhost string) string {
	if r.kind == Shovel {
		return r.ownQueue()
	}
	return r.upstreamQueue(r.clusterName(), vhost)
}

// retire unbinds the queue of a former definition, and deletes it only if it is empty. Nobody who
// edits a link expects to lose its backlog.
func (a *attempt) retire(ctx context.Context, from side, name string) {
	var unbound error
	if a.kind == Shovel {
		for _, b := range append(a.formerBindings(), a.ownBinding()) {
			unbound = errors.Join(unbound, from.unbind(ctx, b))
		}
	} else {
		unbound = errors.Join(from.deleteExchange(ctx, name+" A"), from.deleteExchange(ctx, name+" B"))
	}
	if err := from.deleteQueue(ctx, name, true); err != nil {
		a.b.Log.Warnf("%s has a new source, and leaves its queue %q in %s because it could not "+
			"be deleted; move the queue's messages, and delete it: %q", a.link, name, placeOf(from), errors.Join(err, unbound))
	}
}
