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

// A clean-up that needs a broker which is away is repeated with pauses up to cleanUpPause, for
// cleanUpTime.
const cleanUpPause, cleanUpTime = 5 * time.Minute, 24 * time.Hour

// cleanUpGrace is how long a shutdown waits for a clean-up, which a restart would not resume. A
// trial typically ends by deleting its link and stopping the broker.
const cleanUpGrace = 3 * time.Second

// owns names what a link makes for itself, or returns "". Several links may own one
// upstream's queue.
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

// cleanUp waits until a run has stopped, and deletes what it has made for itself. If that fails,
// it goes on trying in the background.
func (r *run) cleanUp(ctx context.Context, isEdit bool) {
	<-r.ended
	// The queue of a federation that has not run here may be that of the broker that it came from.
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
	// What is the link's own goes also when its creator has gone. The name of a federation's queue
	// does not show that the link has made it, so here that needs the creator's rights.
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
		case a.kind == FederatedExchange && awaitNoConsumer(ctx, from, name) != nil:
			a.b.Log.Warnf("%s leaves its queue %q in %s, because another consumer may be using it", a.link, name, placeOf(from))
		case isEdit:
			a.retire(ctx, from, name)
		default:
			return from.deleteQueue(ctx, name, false) // a funnel goes with it
		}
		return nil
	})
}

// isSourceOf reports whether the address of one of some links leads to the same broker as a side.
// Neither addresses nor the brokers' names tell that, so it looks there for an exchange that it
// declares for the moment.
func (a *attempt) isSourceOf(ctx context.Context, s side, queue string, links []*link) (bool, error) {
	if has, err := s.hasQueue(ctx, queue); len(links) == 0 || !has {
		return false, err
	}
	suffix := " " + rand.Text()[:12]
	d := exchange.Declaration{Name: fitted(queue, nameMax-len(suffix)) + suffix, Type: exchange.Fanout, Durable: true, Internal: true}
	if err := s.declareExchange(ctx, d); err != nil {
		return false, err
	}
	defer func() { _ = s.deleteExchange(ctx, d.Name) }() // it collects nothing if it stays
	for _, l := range links {
		other, err := a.reach(ctx, l.from.uris)
		if err != nil { // it is not wrapped, because an unlisted address here is a reason to warn
			return false, fmt.Errorf("cannot check whether %s uses the same source broker: %s", l, err.Error())
		}
		if has, err := other.hasExchange(ctx, d.Name); has || err != nil {
			return has, err
		}
	}
	return false, nil
}

// queueIn returns the queue that a shovel or a federated exchange makes in a vhost of its source.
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
