package session

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/loglimit"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/epoch"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

// Options configure the view.
type Options struct {
	Topics *topic.Catalog
	Router *exchange.Router
	// Access has stored sessions' permissions. Request.Principal must come from the same table.
	Access *access.Table
	Limits Limits
	// DeniedFilters are refused in new subscriptions, including shared ones. They are compared as
	// strings.
	DeniedFilters []string
	// Rules must have passed Rule.Check. The first rule that matches a publish applies. In a cluster,
	// the rules of the node that calls Sweep apply to all nodes.
	Rules []Rule
	// Restored is the position at which subscriptions begin that a restore may have lost
	// (restore_subscribe.go).
	Restored epoch.RestorePoint
	// EraseAfter is logstore.Options.EraseAfter. If it is above 0, Sweep deletes expired retained
	// messages however few there are.
	EraseAfter time.Duration

	// Node and Epoch identify this process in its cluster, and Dead reports whether another process's
	// epoch has ended. A single node leaves Epoch and Dead zero.
	Node  string
	Epoch uint64
	Dead  func(node string, epoch uint64) bool
	// LastHeard returns when this process last heard from an epoch, or the zero time. It may be nil.
	LastHeard func(node string, epoch uint64) time.Time

	NewID func() string // returns a unique random string without spaces
	Now   func() time.Time
	After func(time.Duration) <-chan time.Time
	Go    func(func())
	// Logger receives the log lines. It may be nil.
	Logger *logging.Logger
	log    logging.Printer // writes to Logger
}

// Limits bound what sessions may hold. Zero means the default.
type Limits struct {
	InFlight      int // unacknowledged messages to a client; default 256
	Subscriptions int // default 10,000
	// QoS0Backlog is how many records a subscriber may be behind in a shard before it loses QoS 0
	// messages. Default 100,000.
	QoS0Backlog int
	Partitions  int // partitions of a topic that a publish creates; default 1
	Sessions    int // sessions in the cluster above which no persistent one is added; default 2,000,000
	Retained    int // retained messages of the cluster; default 1,000,000
	Backlog     Backlog
}

// View manages the MQTT sessions of one node. It is safe for concurrent use.
//
// Locks are taken in this order: Session.changing, Session.saving, Session.mu, View.mu, feeds.mu.
type View struct {
	opts    Options
	store   *logstore.Store
	topics  *topic.Catalog
	process string // "<random> <epoch> <node>": the owner in the headers of this node's sessions
	writer  int64  // writerOf(process)
	opened  time.Time

	ctx      context.Context // cancelled by Close
	stop     context.CancelFunc
	tasks    sync.WaitGroup
	spawning sync.RWMutex // keeps tasks from starting after Close

	mu           sync.RWMutex
	online       map[sessionID]*Session
	filters      map[string]*trie[sessionSet] // by namespace
	readers      map[place]sessionSet         // the sessions with a filter that has this home
	groups       map[groupID]*group
	groupsByHome map[place][]*group
	unsaved      sessionSet // sessions with progress to save
	unclosed     []*Session // sessions whose disconnection could not be written to the log

	untilRead untilReadTopics

	readingRules sync.Mutex
	lastRules    atomic.Pointer[ruleSet]
	advice       topicAdvice

	rightsChanges rightsChanges

	feeds        feeds
	stopFeeds    func()
	pages        cache[*page]
	summaries    cache[summary]
	unfinished   cache[unfinished]
	indexes      offlineIndexes
	horizons     sync.Map // logstore.Shard to *horizon
	retainedPass retainedPass
	groupsSwept  atomic.Int64 // Unix ms
	fullQueueLog loglimit.Limiter
	bypassLog    loglimit.Limiter
	willReserve  atomic.Int64 // bytes of wills that were stored since the disk became full

	published, delivered, dropped, expired, overtaken, skipped, recordsRead, subscriptions atomic.Int64

	sent sentCounts
}

type sessionSet map[*Session]struct{}

// place is the home of a filter in a namespace.
type place struct{ namespace, home string }

// Open starts the view. One node of a cluster must call Sweep regularly.
func Open(o Options) *View {
	o.log = logging.To(o.Logger)
	l := &o.Limits
	l.InFlight, l.Subscriptions = cmp.Or(l.InFlight, 256), cmp.Or(l.Subscriptions, 10_000)
	l.QoS0Backlog, l.Partitions = cmp.Or(l.QoS0Backlog, 100_000), cmp.Or(l.Partitions, 1)
	l.Sessions, l.Retained = cmp.Or(l.Sessions, 2_000_000), cmp.Or(l.Retained, 1_000_000)
	v := &View{
		opts: o, store: o.Topics.Store(), topics: o.Topics,
		process: fmt.Sprintf("%s %d %s", o.NewID(), o.Epoch, o.Node),
		online:  map[sessionID]*Session{}, filters: map[string]*trie[sessionSet]{},
		readers: map[place]sessionSet{}, groupsByHome: map[place][]*group{},
		groups: map[groupID]*group{}, unsaved: sessionSet{},
		advice:  topicAdvice{wait: map[string]int{}},
		indexes: offlineIndexes{work: make(chan struct{}, 1), busy: map[*topic.Topic]struct{}{}},
	}
	v.writer, v.opened = writerOf(v.process), o.Now()
	v.topics.Quotas().Count[vhostquota.Sessions] = v.countPersistent
	v.topics.Quotas().OwnPartitions = l.Partitions
	v.untilRead.init()
	v.ctx, v.stop = context.WithCancel(context.Background())
	v.feeds.init()
	v.stopFeeds = v.store.FollowGrowth(v.shardsGrew)
	v.lastRules.Store(new(ruleSet))
	if !v.store.IsFollowing() {
		_ = v.storeRules() // Sweep retries this, and reports a persistent error
	}
	v.spawn(v.followRules)
	if o.Access != nil {
		o.Access.OnMQTTRules(func(name string) bool { return v.lastRules.Load().names(name) })
	}
	o.Router.AttachSubscribers(v.bridgeFor)
	o.Router.AttachCallers(v.awaitsAnswers)
	o.Router.AttachSessions(exchange.Sessions{
		Exact: v.hasExactFilter, ByName: v.isSubscribedByName, InLevel: v.hasFilterInLevel, Heard: v.isHeard, Create: v.findOrCreate,
	})
	v.spawn(func() { _ = v.topics.FollowCreations(v.ctx, v.topicCreated) }) // runs until the view is closed
	v.spawn(func() {
		deleted := func(id topic.ID) {
			v.feeds.deletions.Store(true)
			v.untilRead.forget(id)
		}
		missed := func() {
			v.feeds.deletions.Store(true)
			v.untilRead.markAll() // saveReadPositions forgets deleted topics
		}
		_ = v.topics.FollowDeletions(v.ctx, deleted, missed) // runs until the view is closed
	})
	v.spawn(v.maintain)
	v.spawn(v.indexBacklogs)
	v.rightsChanges.work = make(chan struct{}, 1)
	v.spawn(v.followRights)
	if v.store.IsFollowing() {
		v.spawn(v.followTakeovers)
	}
	return v
}

// Close ends the view's goroutines. Sessions that are still open are left as after a crash.
func (v *View) Close() {
	v.spawning.Lock()
	v.stop()
	v.spawning.Unlock()
	v.stopFeeds()
	v.feeds.close()
	v.tasks.Wait()
}

func (v *View) spawn(f func()) {
	v.spawning.RLock()
	defer v.spawning.RUnlock()
	if v.ctx.Err() != nil {
		return
	}
	v.tasks.Add(1)
	v.opts.Go(func() {
		defer v.tasks.Done()
		f()
	})
}

// pause waits, and reports false if the view was closed meanwhile.
func (v *View) pause(d time.Duration) bool {
	select {
	case <-v.ctx.Done():
		return false
	case <-v.opts.After(d):
		return true
	}
}

func (v *View) now() int64 { return v.opts.Now().UnixMilli() }

func (v *View) commit(txn logstore.Txn) error {
	_, err := v.store.Commit(v.ctx, txn)
	return err
}

func (v *View) sessions() []*Session {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return slices.Collect(maps.Values(v.online))
}

// Stats holds the view's statistics: current gauges, and counters since it was opened.
type Stats struct {
	Sessions      int64 // sessions in the whole cluster, including offline ones
	Offline       int64 // offline sessions in the whole cluster
	Retained      int64 // retained messages in the whole cluster
	Connected     int64 // sessions connected to this node
	Subscriptions int64 // subscriptions of the connected sessions
	Published     int64 // messages stored
	Delivered     int64 // messages sent, including retransmissions
	Dropped       int64 // QoS 0 messages to slow clients, and messages over a client's packet size
	Expired       int64 // messages not sent because their expiry interval had passed
	Overtaken     int64 // times that a reader skipped records because of retention or Limits.Backlog
	Skipped       int64 // records that readers skipped, whether a filter matched them or not
	RecordsRead   int64 // records read from the log for subscribers
}

// Stats returns the view's statistics.
func (v *View) Stats() Stats {
	sessions, offline, retained := v.sessionCount(), v.store.Count(duePrefix), v.retainedCount()
	v.mu.RLock()
	defer v.mu.RUnlock()
	return Stats{
		Sessions: int64(sessions), Offline: int64(offline), Retained: int64(retained),
		Connected: int64(len(v.online)), Subscriptions: v.subscriptions.Load(),
		Published: v.published.Load(), Delivered: v.delivered.Load(), Dropped: v.dropped.Load(),
		Expired: v.expired.Load(), Overtaken: v.overtaken.Load(), Skipped: v.skipped.Load(),
		RecordsRead: v.recordsRead.Load(),
	}
}
