package links

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/api"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

// run is one version of a link at the leader. It makes attempts until it is stopped.
type run struct {
	*link
	*meter // goes on from version to version
	runner *Runner
	b      *api.Broker
	stop   context.CancelFunc
	ended  chan struct{}

	// One attempt leaves these to the next.
	refused     time.Time // see pump.Pump.Refused
	lacksPlugin bool      // the upstream has no exchanges of the type x-federation-upstream
	isNoStream  bool      // the remote source has refused an offset
	hasOneLog   bool      // it has refused offsets for several partitions
	pace        pace      // of a remote target

	unwanted []exchange.Binding // of a shovel's own queue, from its earlier definitions
}

// takeOver notes the binding that the last definition has made, if it is not this one's.
func (r *run) takeOver(old *run) {
	if r.kind == Shovel && r.owns() != "" && r.owns() == old.owns() {
		r.unwanted = slices.DeleteFunc(append(old.unwanted, old.ownBinding()), func(b exchange.Binding) bool { return b.Equals(r.ownBinding()) })
	}
}

// start replaces a run, which may be nil.
func (r *Runner) start(ctx context.Context, l *link, old *run, owned map[string][]string) *run {
	next := &run{link: l, meter: new(meter), runner: r, b: r.b, ended: make(chan struct{})}
	if old != nil && old.ID == l.ID {
		next.meter = old.meter
	}
	if old != nil {
		old.stop()
	}
	running, stop := context.WithCancel(ctx)
	next.stop = stop
	r.running.Go(func() {
		defer close(next.ended)
		if old != nil {
			<-old.ended
			next.takeOver(old)
		}
		if old != nil && l.err == nil { // a wrong definition is yet to be corrected
			old.cleanUp(ctx, owned, old.ID == l.ID)
		}
		next.reset()
		if l.isActive() {
			next.serve(running)
		}
	})
	return next
}

func (r *run) serve(ctx context.Context) {
	carry := map[string]func(*attempt, context.Context) error{
		Shovel: (*attempt).runShovel, Bridge: (*attempt).runBridge,
		FederatedExchange: (*attempt).runFederatedExchange, FederatedQueue: (*attempt).runFederatedQueue,
	}[r.kind]
	for wait := retryMin; ctx.Err() == nil; wait = min(4*wait, r.delay+retryMin) {
		began := time.Now()
		err := r.try(ctx, carry)
		if errors.Is(err, errFinished) {
			err = r.finish(ctx)
		}
		if err == nil || ctx.Err() != nil {
			return
		}
		if time.Since(began) > r.delay+holdTime {
			wait = retryMin
		}
		// A conflict that keeps coming is trouble too.
		if !errors.Is(err, errAgain) || wait > time.Second {
			r.noteFailure(err)
		}
		pause(ctx, wait)
		if r.err != nil {
			return
		}
	}
}

// finish deletes a shovel that has moved its messages, unless it is another one by now.
func (r *run) finish(ctx context.Context) error {
	if now := newLink(r.b, policy.Parameter{Vhost: r.Vhost, Component: r.Component, Name: r.Name, Value: r.b.Policies().Parameter(r.Parameter)}); now.ID != r.ID || now.Of != r.Of || now.raw == nil {
		return nil
	}
	r.b.Log.Infof("%s has moved its messages, and is deleted", r.link)
	if err := Delete(ctx, r.b, r.Parameter); !errors.Is(err, policy.ErrNotFound) {
		return err
	}
	return nil
}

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

// cleanUp waits until a run has stopped, and deletes what it has made for itself. owned has the
// addresses of what the present links own. Another address may still be the same broker.
func (r *run) cleanUp(ctx context.Context, owned map[string][]string, isEdit bool) {
	<-r.ended
	addresses, isInUse := owned[r.owns()]
	// The queue of a federation that has not run here may be that of the broker that it came from.
	if r.owns() == "" || r.keepsUpstream || r.kind == FederatedExchange && (r.IsImported || r.raw == nil) {
		return
	}
	if isInUse {
		if r.kind != Bridge && !slices.Contains(addresses, r.sourceAddress()) {
			r.b.Log.Warnf("%s leaves its queue %q at %q, where it goes on collecting messages; delete it unless that is the same broker as one of %q",
				r.link, r.queueIn(r.from.uris[0].vhost), r.sourceAddress(), addresses)
		}
		return
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	l := *r.link
	// What is the link's own goes also when its creator has gone. The name of a federation's queue
	// does not show that the link has made it, so here that needs the creator's rights.
	if l.kind != FederatedExchange || !slices.ContainsFunc(l.from.uris, r.runner.isLocal) {
		l.Creator = nil
	}
	err := (&run{link: &l, meter: r.meter, runner: r.runner, b: r.b}).try(ctx, func(a *attempt, ctx context.Context) error {
		if a.kind == Bridge {
			return a.endSessions(ctx)
		}
		from, err := a.reach(ctx, a.from.uris)
		if err != nil {
			return err
		}
		if isEdit {
			r.retire(ctx, from)
			return nil
		}
		return from.deleteQueue(ctx, r.queueIn(from.uri().vhost), false) // a funnel goes with it
	})
	if err != nil && !errors.As(err, new(unlistedError)) {
		r.b.Log.Warnf("%s is gone, and may have left a queue or session at its source that goes on collecting messages: %q", r.link, err)
	}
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
func (r *run) retire(ctx context.Context, from side) {
	name := r.queueIn(from.uri().vhost)
	var unbound error
	if r.kind == Shovel {
		for _, b := range append(r.unwanted, r.ownBinding()) {
			unbound = errors.Join(unbound, from.unbind(ctx, b))
		}
	} else {
		unbound = errors.Join(from.deleteExchange(ctx, name+" A"), from.deleteExchange(ctx, name+" B"))
	}
	if err := from.deleteQueue(ctx, name, true); err != nil {
		r.b.Log.Warnf("%s has another source now, and leaves its queue %q in %s; move its messages, and delete it: %q", r.link, name, placeOf(from), errors.Join(err, unbound))
	}
}

func (r *run) share() int { return r.runner.share() }

// awaitLook waits until the runner's next look, and reports false if ctx ends first.
func (r *run) awaitLook(ctx context.Context) bool {
	r.runner.mu.Lock()
	looked := r.runner.looked
	r.runner.mu.Unlock()
	select {
	case <-looked:
		return true
	case <-ctx.Done():
		return false
	}
}

func (r *run) clusterName() string { return r.runner.clusterName() }

func (r *Runner) clusterName() string {
	name := r.o.Cluster
	_ = json.Unmarshal(r.b.Policies().Parameter(policy.Parameter{Name: "cluster_name"}), &name) // it is a text or absent
	return name
}
