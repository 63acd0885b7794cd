package links

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

// run executes one version of a link on the leader. It makes attempts until it is stopped.
type run struct {
	*link
	*meter // is kept when the link's definition changes
	runner *Runner
	b      *api.Broker
	stop   context.CancelFunc
	ended  chan struct{}

	// These fields carry over from one attempt to the next.
	isBlocked   bool // see pump.Pump.IsBlocked; the next run inherits it too
	lacksPlugin bool // the upstream has no exchanges of the type x-federation-upstream
	isNoStream  bool // the remote source has refused an offset
	hasOneLog   bool // the source has one partition, whatever its messages' headers say
	pace        pace // used for a remote target
}

// start starts a run that replaces old, which may be nil.
func (r *Runner) start(ctx context.Context, l *link, old *run) *run {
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
			next.isBlocked = old.isBlocked && old.ID == l.ID
		}
		if old != nil && l.err == nil { // skip an invalid definition, which has yet to be corrected
			old.cleanUp(ctx, old.ID == l.ID)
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
	for wait := retryMin; ctx.Err() == nil; wait = min(4*wait, max(r.delay, 4*retryMin)+retryMin) {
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
		// A conflict that keeps recurring is reported as a failure too.
		if !errors.Is(err, errAgain) || wait > min(time.Second, max(r.delay, 4*retryMin)) {
			r.noteFailure(err)
		}
		tick.Sleep(ctx, wait)
		if r.err != nil {
			return
		}
	}
}

// finish deletes a shovel that has reached its message limit, unless its definition has been
// replaced.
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

func (r *run) share() int { return r.runner.share() }

// awaitLook waits until the runner's next check, and returns false if ctx ends first.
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
	_ = json.Unmarshal(r.b.Policies().Parameter(policy.Parameter{Name: "cluster_name"}), &name) // the value is a string or absent
	return name
}
