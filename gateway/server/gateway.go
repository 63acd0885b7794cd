package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/gateway/auth/oauth"
	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/metrics"
	"github.com/polylog-broker/polylog/gateway/server/container"
	"github.com/polylog-broker/polylog/gateway/tiering/standby"
	"github.com/polylog-broker/polylog/gateway/web/httpserver"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/restored"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/protocols/kafka"
	"github.com/polylog-broker/polylog/protocols/mqtt"
	"github.com/polylog-broker/polylog/protocols/stomp"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/audit"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// EndObserver is notified of each message's final outcome, like topic.Options.OnEnd. It is an
// interface because programs may compare Options, which a function field would prevent.
type EndObserver interface {
	Ended(*topic.Topic, topic.EndCount)
}

// Options configure a Gateway.
type Options struct {
	Config  *config.Config
	Version string
	Log     *zap.Logger
	// AddressesFile is the file to which the addresses are written once connections are accepted (see
	// addresses.go). If it is empty, no file is written.
	AddressesFile string
	// NotifySocket is the socket on which systemd expects the readiness notification. If it is empty,
	// none is sent.
	NotifySocket string
	// Ends may be nil.
	Ends EndObserver

	fs      vfs.FS        // the log's file system; nil means the operating system's
	watched vfs.FS        // the file system that storage.disk_timeout applies to; nil means the operating system's
	peer    *cluster.Peer // nil on a single node
	certs   *certificates // if nil, the Gateway loads its own certificates
	fault   error         // the disk fault because of which this cluster node restarts, if any
	served  *atomic.Bool  // whether this process has ever been ready; nil outside Serve
}

// Gateway is a broker process.
type Gateway struct {
	opts Options
	plan *plan
	log  *zap.Logger
	now  func() time.Time

	audit *audit.Log

	store     *logstore.Store
	node      *cluster.Node // nil on a single node
	disk      *vfs.Watchdog // set only on a single node
	views     *views
	tier      *tieredStorage    // nil without tier.url
	bridges   container.Bridges // nil if no container addresses count as local
	listeners []*listener
	fronts    []front
	amqp      *amqpFront      // nil if AMQP is disabled
	kafka     *kafka.Server   // nil if AMQP is disabled
	mqtt      *mqtt.Server    // nil if AMQP is disabled
	stomp     *stomp.Server   // nil if AMQP is disabled
	clients   stream.Registry // the clients of all front-ends
	httpLn    net.Listener
	httpsLn   net.Listener
	certs     *certificates
	tokens    *oauth.Verifier // nil without oauth.issuer
	signOn    oauth.Endpoints
	admin     *httpserver.Server
	stats     *stats.Stats
	api       http.Handler
	registry  registry

	began     time.Time
	opened    atomic.Bool // the log and the views are open
	accepting atomic.Bool
	settling  atomic.Bool // see settle
	isSealed  atomic.Bool // clients and links have ended before a final snapshot
	all       *slots

	incidents  recentIncidents
	surveyed   atomic.Pointer[[]stats.Problem] // nil before the first survey
	surveyCost tick.Cost
	surveying  sync.Mutex // keeps an earlier scan for problems from overwriting the result of a later one

	priorityWarned warnedQueues
	logged         loggedProblems

	localLoginLogged atomic.Bool             // see findLocalLogins
	omitsGuest       bool                    // see readDefinedUsers
	importFailures   atomic.Pointer[[]error] // see importOldImage
	lacksOldFiles    atomic.Bool             // a discovered file has not been imported

	loops     sync.WaitGroup // the goroutines that maintain.go starts
	stopLoops context.CancelFunc
}

type front struct {
	protocol string
	frontEnd
	usesSessions bool
}

// New opens the log, the views and the sockets. The caller must then call Run or Close.
func New(ctx context.Context, o Options) (_ *Gateway, err error) {
	g := &Gateway{opts: o, plan: newPlan(o.Config), log: o.Log, now: time.Now, began: time.Now(), stopLoops: func() {}}
	g.all, g.audit = &slots{}, audit.NewLog(g.writeAudit)
	g.log.Info("starting", zap.String("version", o.Version), zap.String("go", runtime.Version()), zap.Int("pid", os.Getpid()), zap.String("node", o.Config.Node),
		zap.Any("set", o.Config.Set()))
	for _, w := range o.Config.Warnings {
		g.log.Warn(w)
	}
	g.logOldVariables()
	g.openBudget()
	if g.all.max, err = g.connectionsMax(); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, g.Close())
		}
	}()
	if err := g.useCertificates(); err != nil {
		return nil, err
	}
	if err := g.readDefinedUsers(); err != nil {
		return nil, err
	}
	if err := g.useBucket(); err != nil {
		return nil, err
	}
	if dir := g.plan.store.Dir; !standby.IsStandby(dir) { // a promoted standby uses its snapshot's time instead
		dateRestore(g.log, dir, restored.LastWrite(dir))
	}
	if err := restored.NoteAbsence(g.plan.store.Dir, g.now()); err != nil {
		g.log.Warn("cannot check the data directory for a restore; if it is a restored snapshot, schema IDs may be reused", zap.Error(err))
	}
	if o.peer == nil {
		err = g.openStore(ctx)
	} else if err = g.openSockets(); err == nil {
		g.refuseClients()
		g.serveHTTP() // waiting for enough nodes may take long, and operators want to see why
		err = g.joinCluster(ctx)
	}
	if err != nil {
		return nil, err
	}
	g.forgetAddresses() // an earlier process may have left the file behind
	if err := g.openViews(ctx); err != nil {
		return nil, g.viewsError(ctx, err)
	}
	g.openTier()
	if o.peer == nil {
		err = g.openSockets()
	} else {
		err = g.admitClients()
	}
	if err != nil {
		return nil, err
	}
	if err := g.makeFronts(); err != nil {
		return nil, err
	}
	return g, nil
}

func (g *Gateway) serveHTTP() {
	g.serveRegistry()
	if first := cmp.Or(g.httpLn, g.httpsLn); first != nil {
		a := g.Addresses()
		g.admin = httpserver.Start(first, httpserver.Options{
			About:   httpserver.About{Version: g.opts.Version, Node: g.opts.Config.Node, AMQP: withTLS(a, "amqp"), Kafka: withTLS(a, "kafka"), MQTT: withTLS(a, "mqtt"), WebSocket: withTLS(a, "websocket")},
			Metrics: g.metricsHandler(), Health: g.healthOrDamage, Live: g.health, Ready: g.readyOrStarting, Pprof: g.plan.http.pprof, Logger: partLogger(g.log, "http"), Cluster: g.clusterHandler(),
			Backup: http.HandlerFunc(g.serveBackup), Queue: http.HandlerFunc(g.serveCommand), Topic: http.HandlerFunc(g.serveCommand), API: g.serveAPI,
			ObjectMetrics: g.serveObjectMetrics, Connections: g.httpConnectionsMax(), SingleSignOn: g.singleSignOn,
		})
		if g.httpsLn != nil && g.httpLn != nil {
			g.admin.Serve(g.httpsLn)
		}
	}
}

// metricsHandler serves the metrics once the log and the views are open.
func (g *Gateway) metricsHandler() http.Handler {
	h := metrics.Handler(g.snapshot)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !g.opened.Load() {
			http.Error(w, "starting", http.StatusServiceUnavailable)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// LockedError means that another process has locked the data directory.
type LockedError struct {
	Dir string
	PID int // the process that holds the lock, or 0 if unknown
}

func (e *LockedError) Error() string {
	by := "another process"
	if e.PID != 0 {
		by = fmt.Sprintf("process %d", e.PID)
	}
	return fmt.Sprintf("the data directory %s is in use by %s: stop that process, or name another directory with --data", e.Dir, by)
}

func (g *Gateway) openStore(ctx context.Context) error {
	dir, err := filepath.Abs(g.plan.store.Dir)
	if err != nil {
		return fmt.Errorf("finding the data directory: %w", err)
	}
	if err := promoteStandby(ctx, g.opts); err != nil {
		return err
	}
	o := g.plan.store
	o.Dir, o.FS, o.Logger = dir, g.opts.fs, partLogger(g.log, "log")
	began := g.now()
	s, err := logstore.Open(o)
	if err != nil {
		return g.openError(dir, err)
	}
	g.store = s
	g.disk = vfs.Watch(cmp.Or[vfs.FS](g.opts.watched, vfs.OS), dir, g.opts.Config.Storage.DiskTimeout)
	g.logOpened(dir, began)
	if err := g.detach(ctx, dir); err != nil {
		return err
	}
	return g.recordRestore(ctx, s)
}

// openError explains why the log could not be opened.
func (g *Gateway) openError(dir string, err error) error {
	switch {
	case errors.Is(err, vfs.ErrLocked):
		return lockedError(dir)
	case errtype.Is[*logstore.CorruptError](err):
		return fmt.Errorf("opening the log in %s: %w; run 'polylog check %s' for details, and add -repair to drop the damaged data", dir, err, dir)
	}
	return fmt.Errorf("opening the log in %s: %w", dir, withDirectoryAdvice(dir, err))
}

// logOpened logs what recovery found when the log was opened.
func (g *Gateway) logOpened(dir string, began time.Time) {
	o, r := &g.plan.store, &g.store.Recovery
	g.log.Info("the log is open", zap.String("dir", dir), zap.Stringer("sync", o.Sync), zap.Int64("replayed_entries", r.ReplayedEntries),
		zap.Int64("replayed_bytes", r.ReplayedBytes), zap.Duration("took", g.now().Sub(began)))
	if r.TornFile != "" {
		g.log.Warn("truncated unconfirmed writes at the end of the log; this is normal after a crash", zap.String("file", r.TornFile), zap.Int64("at", r.TornAt))
	}
	for _, bad := range r.BadCheckpoints {
		g.log.Warn("a damaged checkpoint was skipped", zap.String("file", bad))
	}
	for _, name := range r.RebuiltIndexes {
		g.log.Warn("an index was rebuilt", zap.String("file", name))
	}
	if o.Sync != logstore.SyncAlways {
		g.log.Warn("with this sync.policy, confirmed messages may be lost in a power failure", zap.Stringer("sync", o.Sync))
	}
}

// Run serves until ctx ends, and then shuts down cleanly. If the log fails first, Run returns the
// log's error. It is called once.
func (g *Gateway) Run(ctx context.Context) error {
	loops, stop := context.WithCancel(context.WithoutCancel(ctx))
	g.stopLoops = stop
	g.openManagement(loops)
	failed := g.maintain(loops)
	g.unmarkVhosts(loops)
	if err := g.loadDefinitions(ctx, loops); err != nil {
		return errors.Join(err, g.Close())
	}
	g.importOldImage(ctx, loops)
	resumed := g.runLinksUntilRetired(g.asTask(loops, "links"))
	if g.settling.Load() {
		g.loops.Go(func() { g.settle(loops) })
	}
	for _, l := range g.listeners {
		l.start()
	}
	g.accepting.Store(true) // first, because a node that is open but does not accept counts as stopping
	g.opened.Store(true)
	if g.admin == nil {
		g.serveHTTP()
	}
	if err := g.announce(); err != nil {
		return errors.Join(err, g.Close())
	}
	g.loops.Go(g.warnOfUnservedVhosts)
	if g.opts.NotifySocket != "" || g.isImage() {
		g.loops.Go(func() { g.tellWhenReady(loops) })
	}
	var over <-chan struct{}
	if g.node != nil {
		over = g.node.Over()
	}
	var cause error
	select {
	case <-over:
		// Other nodes have already taken over what this node's clients held, so nothing that is sent to
		// those clients from now on is valid.
		cause = &membershipError{g.node.Err()}
		g.log.Error("dropping all connections and restarting", zap.Error(cause))
		return errors.Join(cause, g.Close())
	case <-resumed:
		g.log.Info("restarting", zap.NamedError("cause", errResuming))
		return errors.Join(&membershipError{errResuming}, g.Close())
	case <-ctx.Done():
		g.log.Info("stopping", zap.NamedError("cause", context.Cause(ctx)))
	case cause = <-failed:
		cause = fmt.Errorf("the log no longer accepts writes: %w; confirmed messages are on the disk; fix the disk and restart the broker", cause)
		g.log.Error("stopping", zap.Error(cause))
	}
	err := g.drain(context.WithoutCancel(ctx), cause != nil)
	if cause != nil {
		return cause // closing the log reports this error again
	}
	return err
}

// announce writes the listening addresses to the process log and to the address file.
func (g *Gateway) announce() error {
	a := g.Addresses()
	for _, l := range g.listeners {
		g.log.Info("listening", zap.String("protocol", l.name), zap.String("address", a[l.name]), zap.Int64("connections_max", l.own.max))
	}
	for name, ln := range g.httpSockets() {
		pprof := g.plan.http.pprof && g.registry.sockets[name] == nil
		g.log.Info("listening", zap.String("protocol", name), zap.String("address", a[name]), zap.Bool("pprof", pprof))
		if pprof && !stream.IsLocal(ln.Addr(), nil) {
			g.log.Warn("anyone who reaches this address can request profiles, which cost processor time", zap.String("address", a[name]))
		}
	}
	g.logNewProblems()
	g.log.Info("ready", zap.Duration("took", time.Since(g.began)))
	if g.opts.AddressesFile == "" {
		return nil
	}
	return writeAddresses(g.opts.AddressesFile, a)
}

// Addresses returns the address of each protocol ("amqp", "kafka", "mqtt", "websocket", "stomp",
// "stomp_websocket", "http"). These are the actual addresses, even if port 0 was configured. The
// name of a TLS listener ends with "_tls".
func (g *Gateway) Addresses() map[string]string {
	a := map[string]string{}
	for _, l := range g.listeners {
		a[l.name] = l.ln.Addr().String()
	}
	for name, ln := range g.httpSockets() {
		a[name] = ln.Addr().String()
	}
	return a
}

// health returns an error if the process should be restarted.
func (g *Gateway) health() error {
	if !g.opened.Load() {
		return nil
	}
	if err := g.store.Failure(); err != nil {
		return fmt.Errorf("the log no longer accepts writes: %w", err)
	}
	return nil
}

// ready returns an error if the broker should not get new clients now.
func (g *Gateway) ready() error {
	if err := g.health(); err != nil {
		return err
	}
	if err := g.fault(); err != nil {
		return err
	}
	if err := g.hungDisk(); err != nil {
		return err
	}
	if !g.opened.Load() || !g.accepting.Load() {
		return errors.New("not accepting connections")
	}
	if err := g.store.Available(); err != nil {
		return err
	}
	if g.isRetired() || g.isSealed.Load() {
		return errRetired
	}
	if g.settling.Load() {
		return errSettling
	}
	return g.standsDown()
}
