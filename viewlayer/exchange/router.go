package exchange

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/turnstile"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/internal/recent"
	"github.com/polylog-broker/polylog/viewlayer/internal/update"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

// Options holds a router's dependencies.
type Options struct {
	Topics *topic.Catalog
	NewID  func() topic.ID // returns a unique random ID
	// DeadLetters lets a restart keep dead-letter exchanges. It may be nil.
	DeadLetters DeadLetters
	// Resume returns the current permissions of a user who has paired an exchange. If it is nil, they
	// are unrestricted.
	Resume func(id access.Identity, vhost, clientID string) *access.Principal
	// Node names this node's snapshot of recent publishes.
	Node string
	// EraseAfter is logstore.Options.EraseAfter. It limits how long routing keys are remembered.
	EraseAfter time.Duration
	// Logger receives the log lines. It may be nil.
	Logger *logging.Logger
}

// Router manages the exchanges and bindings of all namespaces. It is safe for concurrent use.
type Router struct {
	turnstile *turnstile.Turnstile // makes the routing goroutines take turns

	store  *logstore.Store
	topics *topic.Catalog
	newID  func() topic.ID
	log    logging.Printer

	policies    *policy.Table
	subscribers Subscribers
	callers     Callers
	sessions    Sessions
	gate        publish.Gate
	deadLetters DeadLetters

	resume   func(access.Identity, string, string) *access.Principal
	pairings atomic.Pointer[pairingSet]

	publishes *recent.Memory

	table  atomic.Pointer[table]
	mirror mirror
	routed routedTopics
	counts counts
	seed   topic.ID      // seeds the choices of x-random exchanges
	draws  atomic.Uint64 // counts those choices
}

// Open loads the exchanges of a catalog's store. A node that is not in a cluster also deletes its
// transient exchanges, and finishes the deletions that a crash interrupted.
func Open(ctx context.Context, o Options) (*Router, error) {
	r := &Router{store: o.Topics.Store(), topics: o.Topics, newID: o.NewID, log: logging.To(o.Logger), seed: o.NewID()}
	r.deadLetters, r.resume, r.turnstile = o.DeadLetters, o.Resume, turnstile.New()
	r.publishes = recent.New(r.store, r.topics.Now, o.Node, o.EraseAfter)
	r.topics.Attach(r)
	r.topics.AttachPairings(r.creatingTopic, func(t *topic.Topic) bool { return r.PairedWith(t) != "" })
	r.topics.AttachRerouting(r.reroutingTopic)
	r.policies = policy.Open(policy.Options{Store: r.store, NewID: o.NewID, Logger: o.Logger})
	r.policies.Attach(r)
	r.policies.Enforce(r.topics.Quotas())
	r.mirror.restart(r.store)
	r.Refresh()
	if r.store.IsFollowing() {
		return r, nil
	}
	if err := r.deleteTransient(ctx); err != nil {
		return nil, err
	}
	return r, r.Sweep(ctx)
}

// AttachGate sets the gate that Gate returns. It is called before the router is used.
func (r *Router) AttachGate(g publish.Gate) { r.gate = g }

// Gate returns the gate for publishers' write batches.
func (r *Router) Gate() publish.Gate { return r.gate }

// CatchUp returns when Route sees every change that any node has confirmed before the call. It
// cannot resolve an unknown outcome (logstore.ReadBarrier).
func (r *Router) CatchUp(ctx context.Context) error {
	defer r.Refresh()
	return logstore.ReadBarrier{Store: r.store}.Await(ctx)
}

// update runs a client's request on the current state, and again if another request interfered.
// It then waits until the state is durable, even if the request changed nothing: the client may
// rely on an equal request that is not on the disk yet.
func (r *Router) update(ctx context.Context, try func() error) error {
	defer r.Refresh()
	if err := update.Run(ctx, r.store, update.CatchUpFirst, try); err != nil {
		return err
	}
	return r.store.AwaitDurable(ctx)
}

// commit changes exchanges or bindings, without waiting for the disk. The version is the last
// operation, so that a table with this version has all of the transaction.
func (r *Router) commit(ctx context.Context, txn logstore.Txn) error {
	txn.Do, txn.Wait = append(txn.Do, r.restamp(versionKey)), logstore.Relaxed
	_, err := r.store.Commit(ctx, txn)
	return err
}

// restamp gives a key a new unique value.
func (r *Router) restamp(key string) logstore.Op {
	stamp := r.newID()
	return logstore.Put(key, stamp[:])
}

// Quota returns the value of publish.WriteBatch.Quota for the publishers of a vhost.
func (r *Router) Quota(vhost string) vhostquota.Vhost { return r.topics.Quotas().Of(vhost) }
