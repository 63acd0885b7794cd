package links

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/logstore/keywatch"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	// lookStep is the interval between checks of the links. federationStep is the interval between
	// checks of the bindings and consumers that federation follows.
	lookStep, federationStep = time.Second, 200 * time.Millisecond
	// All links together hold at most 1/memoryParts of limits.memory, and each link's share is between
	// shareMin and shareMax. Storing a batch makes about three more copies, so the total cost is an
	// eighth.
	memoryParts, shareMin, shareMax = 32, 64 << 10, 8 << 20
)

type Options struct {
	Broker  *api.Broker
	Remotes []config.Remote
	// IsOwn reports whether HOST:PORT is a listener of this node.
	IsOwn func(address string) bool
	// Leads reports whether this node is the one that runs the links.
	Leads   func() bool
	Cluster string // the cluster's name, unless the parameter cluster_name overrides it
	// CreditOn returns the credit of a queue's consumers on some other nodes.
	CreditOn func(ctx context.Context, nodes []string, id topic.ID) []queue.Credit
	// Hold returns why no link may be connected to a remote now, or nil. BeforeDial may block briefly
	// to bring that answer up to date. Both are optional.
	Hold       func() error
	BeforeDial func(context.Context)
}

// Runner runs all links while its node is the leader. It is safe for concurrent use.
type Runner struct {
	o       Options
	b       *api.Broker
	tls     map[string]remoteTLS // keyed by the remote's address
	changed chan struct{}
	running sync.WaitGroup
	memory  int64
	active  atomic.Int64
	isHeld  bool // result of Hold at the last reconcile; only Run uses it

	moved, kept atomic.Int64

	mu     sync.Mutex
	runs   map[string]*run    // keyed by link id; includes paused links
	owned  map[string][]*link // keyed by the object that the links own; nil unless this node is the leader
	began  time.Time          // when this node last became the leader
	looked chan struct{}      // is closed and replaced at each federationStep
}

// NewRunner returns a Runner that does nothing until Run is called.
func NewRunner(o Options) *Runner {
	return &Runner{
		o: o, b: o.Broker, changed: make(chan struct{}, 1), runs: map[string]*run{}, looked: make(chan struct{}),
		memory: o.Broker.Store.Memory().Stats().Limit / memoryParts, tls: openRemoteTLS(o.Remotes),
	}
}

// Run starts and stops links to match the definitions in the log. It returns when ctx has ended and
// all links have stopped.
func (r *Runner) Run(ctx context.Context) {
	defer r.running.Wait()
	r.running.Go(func() { r.watch(ctx, statePrefix) })
	var listed, measured, followed time.Time
	if r.b.Store.Count(statePrefix) > 0 {
		followed = time.Now()
	}
	var cost time.Duration
	for isChanged, led := true, false; ctx.Err() == nil; {
		leads, federates := r.o.Leads(), r.federates()
		// The former leader's links stop at its next check. Running a link twice would reorder messages.
		if !leads {
			followed = time.Now()
		} else if !led && r.b.Store.IsFollowing() && time.Since(followed) < 2*lookStep {
			leads = false
		}
		// Also reconcile periodically, because federation depends on policies, queues and exchanges, and
		// no key signals a deleted vhost.
		due := max(10*lookStep, 1000*cost)
		if federates {
			due = max(lookStep/2, 100*cost)
		}
		if isChanged || leads != led || r.isHeld != (r.hold() != nil) || time.Since(listed) >= due {
			listed, led = time.Now(), leads
			r.reconcile(ctx, leads)
			cost, federates = time.Since(listed), r.federates()
		}
		if since := time.Since(measured); since >= lookStep {
			measured = time.Now()
			r.measure(since)
		}
		isChanged = r.rest(ctx, federates)
	}
}

// rest waits until the next check, and reports whether a link has changed.
func (r *Runner) rest(ctx context.Context, federates bool) bool {
	var due <-chan time.Time
	if federates {
		due = time.After(federationStep)
	} else if r.b.Store.Count(statePrefix) > 0 {
		due = time.After(lookStep)
	}
	select {
	case <-ctx.Done():
	case <-r.changed:
		return true
	case <-due:
		r.mu.Lock()
		defer r.mu.Unlock()
		close(r.looked)
		r.looked = make(chan struct{})
	}
	return false
}

func (r *Runner) watch(ctx context.Context, prefix string) {
	keywatch.Notify(ctx, r.b.Store, prefix, func() { signal(r.changed) })
}

func (r *Runner) all() []*run {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Values(r.runs))
}

func (r *Runner) federates() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, run := range r.runs {
		if run.Component == Upstream && run.raw != nil && !run.Paused {
			return true
		}
	}
	return false
}

// reconcile starts and stops runs so that they match the links in the log.
func (r *Runner) reconcile(ctx context.Context, leads bool) {
	var wanted []*link
	if leads {
		for _, vhost := range r.vhosts(ctx) {
			wanted = append(wanted, linksOf(r.b, vhost)...)
		}
	}
	active, owned := int64(0), map[string][]*link{}
	for _, l := range wanted {
		if l.isActive() {
			active++
		}
		if name := l.owns(); name != "" {
			owned[name] = append(owned[name], l)
		}
	}
	r.active.Store(active)
	wasHeld := r.isHeld
	r.isHeld = r.hold() != nil // a change restarts remote links, which closes their connections
	r.mu.Lock()
	defer r.mu.Unlock()
	if leads && r.owned == nil {
		r.began = time.Now()
	}
	former := r.runs
	r.runs, r.owned = map[string]*run{}, nil
	if leads {
		r.owned = owned
	}
	for _, l := range wanted {
		id := l.id()
		if r.runs[id] != nil { // a set names an upstream twice
			continue
		}
		old := former[id]
		delete(former, id)
		if old != nil && (r.isHeld == wasHeld || l.isLocalOnly()) && bytes.Equal(old.raw, l.raw) && bytes.Equal(old.Value, l.Value) {
			r.runs[id] = old
		} else {
			r.runs[id] = r.start(ctx, l, old)
		}
	}
	for _, old := range former {
		old.stop()
		if leads {
			r.running.Go(func() { old.cleanUp(ctx, false) })
		}
	}
}

// isNewLeader reports whether this node took over the cluster's links within the given time.
func (r *Runner) isNewLeader(within time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.b.Store.IsFollowing() && time.Since(r.began) < within
}

// ownersOf returns the current links that own a given object.
func (r *Runner) ownersOf(name string) (owners []*link, leads bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.owned[name], r.owned != nil
}

// vhosts returns the vhosts that have started links, and removes the keys of deleted links.
func (r *Runner) vhosts(ctx context.Context) []string {
	states := map[string][]byte{}
	r.b.Store.Scan(statePrefix, func(key string, value []byte) bool {
		states[key] = value
		return true
	})
	vhosts := map[string]bool{}
	for key, raw := range states {
		if p := parameterOf(key); r.b.Policies().Parameter(p) != nil {
			vhosts[p.Vhost] = true
		} else {
			_ = forget(ctx, r.b.Store, p, raw) // the next check retries a failure
		}
	}
	return slices.Sorted(maps.Keys(vhosts))
}

// share returns how many bytes of messages one link may hold.
func (r *Runner) share() int {
	if r.memory <= 0 {
		return shareMax
	}
	return int(min(max(r.memory/max(r.active.Load(), 1), shareMin), shareMax))
}
