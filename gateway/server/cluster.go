package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/audit"
)

// startPeer starts the embedded NATS server, or connects to the external one.
func startPeer(o Options) (*cluster.Peer, error) {
	p := newPlan(o.Config)
	if err := checkClusterPort(o.Config, p); err != nil {
		return nil, err
	}
	dir := p.cluster.Dir
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return nil, fmt.Errorf("creating the data directory: %w", withDirectoryAdvice(dir, err))
	}
	p.cluster.Logger = partLogger(o.Log, "cluster")
	p.cluster.TLS = o.certs.ofNode()
	p.cluster.Settings = o.Config.Alike()
	peer, err := cluster.Start(p.cluster)
	if errors.Is(err, vfs.ErrLocked) {
		return nil, lockedError(dir)
	}
	return peer, withDirectoryAdvice(dir, err)
}

// membershipError means that this node's membership has ended, and that the node can rejoin.
type membershipError struct{ err error }

func (e *membershipError) Error() string {
	return fmt.Sprintf("this node's membership has ended: %v", e.err)
}
func (e *membershipError) Unwrap() error { return e.err }

func clusterOptions(c *config.Config) cluster.Options {
	k := &c.Cluster
	dir, err := filepath.Abs(c.Data)
	if err != nil {
		dir = c.Data
	}
	return cluster.Options{
		Name: k.Name, Node: c.Node, Dir: dir, Listen: k.Listen, Advertise: k.Advertise, Seeds: k.Seeds, Secret: k.Secret, External: k.NATS, Replicas: k.Replicas,
		StreamBytes: k.StreamBytes, BacklogBytes: k.BacklogBytes, GoneAfter: k.GoneAfter, Bodies: k.Bodies,
		DiskTimeout: orElse(c.Storage.DiskTimeout, -1),
	}
}

// joinCluster opens the log as a node of the cluster, and makes this process a member. The
// listening sockets must already be open, because the join announces their addresses.
func (g *Gateway) joinCluster(ctx context.Context) error {
	if fault := g.opts.peer.Fault(); fault != nil { // wait here, where the HTTP server can report the cause
		return errors.Join(fault, g.opts.peer.AwaitDiskSpace(ctx))
	}
	dir, err := filepath.Abs(g.plan.store.Dir)
	if err != nil {
		return fmt.Errorf("finding the data directory: %w", err)
	}
	o := g.plan.store
	o.Dir, o.FS, o.Logger = dir, g.opts.fs, partLogger(g.log, "log")
	began := g.now()
	if err := g.recordRestoreBeforeJoining(ctx, o); err != nil {
		return err
	}
	if g.node, err = g.opts.peer.Open(ctx, o); err != nil {
		return g.openError(dir, err)
	}
	g.store = g.node.Store()
	g.logOpened(dir, began)
	m := cluster.Member{Version: g.opts.Version, Serves: map[string]string{}}
	if g.opts.Config.Source("kafka.node_id") != "the default" {
		m.ID = int32(g.opts.Config.Kafka.NodeID)
	}
	g.publishListeners(m.Serves)
	for name, ln := range g.httpSockets() {
		m.Serves[name] = g.published(ln.Addr())
	}
	if c := g.opts.Config.Cluster; c.Advertise != "" {
		m.Serves["cluster"] = c.Advertise
	} else if c.Listen != "" {
		m.Serves["cluster"] = c.Listen
	}
	_, err = g.node.Join(ctx, m)
	g.now = g.node.Now
	g.settling.Store(len(g.opts.Config.Cluster.NATS) == 0) // with external NATS, no node holds a replica
	return err
}

// published returns the address at which other machines reach a socket. For a socket on all
// interfaces, that is the host at which the other nodes reach this node.
func (g *Gateway) published(a net.Addr) string {
	host, port, err := net.SplitHostPort(a.String())
	if err != nil {
		return a.String()
	}
	if ip := net.ParseIP(host); ip != nil && !ip.IsUnspecified() {
		return a.String()
	}
	for _, known := range []string{g.opts.Config.Cluster.Advertise, g.opts.Config.Cluster.Listen} {
		if h, _, err := net.SplitHostPort(known); err == nil && h != "" && h != "0.0.0.0" && h != "::" {
			return net.JoinHostPort(h, port)
		}
	}
	if h, err := os.Hostname(); err == nil {
		host = h
	}
	return net.JoinHostPort(host, port)
}

func (g *Gateway) brokerID() int32 {
	for _, m := range g.node.Members() {
		if m.Name == g.opts.Config.Node {
			return m.ID
		}
	}
	return 0
}

// isOver reports whether this node's cluster membership has ended unexpectedly.
func (g *Gateway) isOver() bool {
	if g.node == nil {
		return false
	}
	select {
	case <-g.node.Over():
		return true
	default:
		return false
	}
}

// leads reports whether this node runs the cluster-wide maintenance tasks.
func (g *Gateway) leads() bool { return g.node == nil || g.node.Leads() }

const (
	reapEvery  = 5 * time.Second // interval of the checks for failed nodes when no change was signalled
	idleLeader = time.Second     // interval at which a follower checks whether it has become the leader
)

// canLead reports whether this node is the leader and can commit.
func (g *Gateway) canLead() bool { return g.leads() && g.store.Available() == nil }

// ifLeading wraps a round so that only the leader runs it. Other nodes call rest instead, which may
// be nil.
func (g *Gateway) ifLeading(round round, rest func()) round {
	return func(ctx context.Context) (time.Duration, error) {
		if !g.canLead() {
			if rest != nil {
				rest()
			}
			return idleLeader, nil
		}
		return round(ctx)
	}
}

// mindMembers reacts to membership changes: groups move to the live nodes, and the leader requeues
// the messages that failed nodes held. Each job has its own goroutine, because one may wait for the
// replicated log while the other must not.
func (g *Gateway) mindMembers(ctx context.Context) {
	reap := make(chan struct{}, 1)
	g.loops.Go(func() { g.reapWhen(ctx, reap) })
	var known []int32
	for first := true; ; first = false {
		if ids := g.brokerIDs(); first || !slices.Equal(ids, known) {
			known = ids
			g.views.groups.Reassigned()
		}
		select {
		case reap <- struct{}{}:
		default:
		}
		select {
		case <-ctx.Done():
			return
		case <-g.node.Changed():
		}
	}
}

// reapWhen requeues the messages that failed nodes held, when signalled and also periodically.
func (g *Gateway) reapWhen(ctx context.Context, reported <-chan struct{}) {
	t := time.NewTicker(reapEvery)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-reported:
		case <-t.C:
		}
		if !g.canLead() {
			continue
		}
		if err := g.views.queues.Reap(ctx, g.node.Dead); err != nil && ctx.Err() == nil {
			g.log.Warn("cannot requeue the unacknowledged messages of offline nodes; will retry", zap.Error(err))
		}
	}
}

// suspendEvery is the interval between checks for silent nodes. It equals the heartbeat interval,
// so that an idle node does not wake up more often.
const suspendEvery = 250 * time.Millisecond

// suspendSilent stops dispatching messages to nodes that may be dead. Every node does so, because
// the leader may be the dead one.
func (g *Gateway) suspendSilent(ctx context.Context) error {
	if g.store.Available() != nil {
		return nil
	}
	return g.views.queues.Suspend(ctx, g.node.Silent)
}

// clusterHandler serves the cluster's status, and removes nodes for callers with the token that
// is derived from the cluster's secret. The secret itself is refused: it is also the nodes' TLS
// key, and this port is plaintext by default. It returns nil on a single node.
func (g *Gateway) clusterHandler() http.Handler {
	if g.opts.peer == nil {
		return nil
	}
	mux, c := http.NewServeMux(), &g.opts.Config.Cluster
	token := sync.OnceValue(func() string { return cluster.RemovalToken(c.Name, c.Secret) })
	mux.HandleFunc("GET /cluster", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		e := json.NewEncoder(w)
		e.SetIndent("", "  ")
		e.Encode(g.node.Status(r.Context())) // it fails only if the client is gone
	})
	mux.HandleFunc("GET /cluster/hash", func(w http.ResponseWriter, _ *http.Request) {
		// Nodes that have applied the same entries of the replicated log have the same hash. Computing
		// the hash reads all keys and shards.
		seq, hash := g.store.Hash()
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, "{\"seq\": %d, \"hash\": \"%016x\"}\n", seq, hash) // it fails only if the client is gone
	})
	mux.HandleFunc("DELETE /cluster/{node}", func(w http.ResponseWriter, r *http.Request) {
		trail := g.trailOf(r, "cluster.secret")
		if c.Secret == "" || !hasSecret(r, token()) {
			trail.Add(audit.Event{Action: "login", Outcome: audit.Refused})
			http.Error(w, "the cluster secret is missing or wrong, or was not sent by this release's command; see 'polylog cluster remove -h'", http.StatusUnauthorized)
			return
		}
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 4<<10))
		if err == nil {
			err = httpcall.ParametersOf(r, body, false).CheckDryRun(false)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		err = g.node.Remove(r.Context(), r.PathValue("node"))
		trail.Record(audit.Event{Action: "node.remove", Object: r.PathValue("node")}, err)
		if err != nil {
			http.Error(w, err.Error(), http.StatusConflict)
		}
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		why := g.fault()
		if why == nil && !g.opened.Load() {
			why = errors.New("this node is starting and has not joined the cluster yet")
		}
		if why != nil { // the text of Waiting may tell the operator how to fix the problem
			http.Error(w, strings.TrimSuffix(why.Error()+": "+g.opts.peer.Waiting(), ": "), http.StatusServiceUnavailable)
			return
		}
		mux.ServeHTTP(w, r)
	})
}
