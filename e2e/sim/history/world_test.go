package history

import (
	"bytes"
	"context"
	"fmt"
	"hash"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/sim"
)

const httpSecret = "only-for-this-test"

// patience is how long a history waits for something that should happen once the faults are over.
const patience = 2 * time.Minute

// The beginnings of the lines by which a history tells its parent how it has ended.
const (
	wrongPrefix   = "WRONG "
	summaryPrefix = "SUMMARY "
	ignoredPrefix = "IGNORED "
)

// world is one history: the nodes, the clients, and the account of their messages.
type world struct {
	restores atomic.Int64 // after each restore, MQTT sessions are reported as absent once

	seed    uint64
	nodes   int
	script  script
	began   time.Time
	cluster *harness.Cluster
	outside *sim.Host // of the NATS server; nil if each node embeds one
	bucket  string    // "" without tiered storage
	packs   *packs    // nil without a direct flow
	flows   []*flow
	clients []*client
	named   map[string]int // how often a name was given

	tally     tally
	elections elections
	hurt      map[*harness.Broker]*harm // the map itself never changes

	cues    map[string]chan *harness.Broker // by name; only a fault that waits for one takes it
	faulty  atomic.Bool                     // the faults are being played
	isHeavy atomic.Bool                     // most messages are large for a moment

	mayBeRationed atomic.Bool             // a command that sets a storage quota has failed
	lowDisk       atomic.Pointer[lowDisk] // nil without a disk alarm

	writing, reading         context.Context
	stopWriting, stopReading context.CancelFunc
	writers, readers         sync.WaitGroup

	activity sync.RWMutex    // each visit holds it for reading, and a rest of all clients for writing
	awake    context.Context // ends when the clients are to rest; under activity
	rest     context.CancelFunc

	keptBefore time.Time     // see keepVisits; under mu
	goneOn     chan struct{} // closed when all clients have gone on after the faults

	granting sync.Mutex // held while the restricted user has rights
	skewing  sync.Mutex // held while a clock is wrong

	mu       sync.Mutex // guards the account: what follows, and the messages, readers and periods
	messages []*message
	padded   int // bytes of all messages
	commits  [][]*message
	stored   map[place]*message
	places   map[copyOf]place
	doubtful []*period // of commands that may take effect until the next healing
	sick     map[*harness.Broker]bool
	upset    bool // a fault has begun since the last healing

	producers map[int64]*client // by producer id, under mu
	adoptions []*adoption       // under mu
	alarms    []*period         // of any disk, under mu
	scenes    int               // that have begun, under mu

	// These are under mu too.
	unhealed    []*period                     // from each fault of a node, a link or the bucket until the healing
	lostBuckets []*period                     // of the faults of the bucket
	grants      map[*harness.Broker][]*period // in which a node may give the restricted user rights
	lastChecks  []func()                      // of faults, for the time when all are over

	ends         map[string]*endCounts // by queue; the map itself never changes
	countedSince time.Time             // zero: ends has the whole history

	journal struct {
		sync.Mutex
		hash   hash.Hash64 // of what the clients saw, and when
		counts map[string]int
		resume time.Duration // the longest wait for writes after faults
		whole  time.Duration // and from then until the cluster could bear the next
	}
}

// play runs a history, and ends the process if a rule is broken.
func play(seed uint64, nodes int, s script) {
	w := &world{
		seed: seed, nodes: nodes, script: s, began: time.Now(), named: map[string]int{},
		stored: map[place]*message{}, places: map[copyOf]place{}, sick: map[*harness.Broker]bool{},
	}
	w.producers, w.grants, w.tally = map[int64]*client{}, map[*harness.Broker][]*period{}, newTally()
	w.cues, w.goneOn = map[string]chan *harness.Broker{}, make(chan struct{})
	for _, name := range append([]string{cuePack}, cueNames...) {
		w.cues[name] = make(chan *harness.Broker)
	}
	w.journal.hash, w.journal.counts = fnv.New64a(), map[string]int{}
	w.writing, w.stopWriting = context.WithCancel(context.Background())
	w.reading, w.stopReading = context.WithCancel(context.Background())
	w.awake, w.rest = context.WithCancel(context.Background())
	w.readScript()
	if s.has("overtake") {
		sim.Overtake()
	}
	w.followEnds()
	w.startNodes()
	w.setUp()
	w.playFaults()
	w.conclude()
	w.summarize()
}

func (w *world) newRand(name string) *rand.Rand {
	h := fnv.New64a()
	h.Write([]byte(name))
	return rand.New(rand.NewPCG(w.seed, h.Sum64()))
}

// flow returns the flow of a name, or nil.
func (w *world) flow(name string) *flow {
	if name == everyFlow && len(w.flows) > 0 {
		return &flow{name: name, members: w.flows}
	}
	for _, f := range w.flows {
		if f.name == name {
			return f
		}
	}
	return nil
}

func (w *world) readScript() {
	for _, s := range w.script.all("queue", "topic") {
		w.flows = append(w.flows, newFlow(s.arg(0), s.verb == "queue"))
	}
	for _, s := range w.script.all("with") {
		if f := w.flow(s.arg(0)); f == nil || !oneFlow(f) || !f.turnOn(s.arg(1)) {
			w.ignore(s)
		}
	}
	for _, s := range w.script.all("write", "read") {
		kind := map[string]map[string]clientKind{"write": writers, "read": readers}[s.verb][s.arg(1)]
		f, hasUser := w.flow(s.arg(0)), s.arg(2) == restricted
		if f == nil || !kind.fits(f) || (s.verb == "read" || hasUser) && !oneFlow(f) || hasUser && !kind.logsIn {
			w.ignore(s)
			continue
		}
		c := w.newClient(s.verb, f, s.arg(1), kind)
		if hasUser {
			c.user = restricted
		}
		w.clients = append(w.clients, c)
	}
}

// ignore tells of a step that does not fit the rest of the script.
func (w *world) ignore(s step) { fmt.Printf("%s%v\n", ignoredPrefix, s) }

func (w *world) startNodes() {
	env := []string{
		"POLYLOG_HTTP_SECRET=" + httpSecret, "POLYLOG_LOG_FORMAT=console", "POLYLOG_STORAGE_SEGMENT_BYTES=1MiB",
		fmt.Sprint("POLYLOG_GROUP_SESSION_TIMEOUT=", sessionTimeout),
		"POLYLOG_GROUP_DISCOVERY_TIME=5s", "POLYLOG_GROUP_REPLAY_WINDOW=3s", // so that queues drain within a history
		"POLYLOG_UNDELIVERED_TIME=720h", // longer than any history
	}
	if all := w.flow(everyFlow); all != nil && all.reaches("tier", "direct") {
		w.bucket = filepath.Join(os.TempDir(), "bucket")
		w.must(os.Mkdir(w.bucket, 0o700))
		env = append(env, "POLYLOG_TIER_URL="+w.bucket, "POLYLOG_TIER_OBJECT_MIN=4KiB", "POLYLOG_TIER_DIRECT_MIN=4KiB")
	}
	for _, s := range w.script.all("outside") {
		if !w.isCluster() || w.outside != nil {
			w.ignore(s)
			continue
		}
		env = append(env, harness.OutsideEnv(w.startNATS())...)
	}
	if w.script.has("external") {
		env = append(env, w.startLoginService()...)
	}
	env = append(env, w.prepareAlarms()...)
	var args []string
	for _, s := range w.script.all("set") {
		args = append(args, "--set", s.arg(0))
	}
	var err error
	w.cluster, err = harness.LaunchCluster(harness.ClusterOptions{Nodes: w.nodes, Apart: true, Idle: true, STOMP: true, Env: harness.AnonymousLocal(env...), Args: args})
	w.must(err)
	w.hurt = map[*harness.Broker]*harm{}
	for _, b := range w.cluster.Nodes {
		w.hurt[b] = &harm{}
		b.Single(!w.isCluster() || w.outside != nil)
		b.Echo = nodeLog{w, b}
		b.Host().SetDisk(w.usualDisk())
	}
	w.watchPacks()
	w.must(w.cluster.Start())
	for _, b := range w.cluster.Nodes {
		if w.script.has("steady") {
			go w.countMetric(b, "dealt")
		} else if w.isCluster() {
			go w.countMetric(b, "slid")
		}
	}
}

// startNATS returns the URL of a new server.
func (w *world) startNATS() string {
	w.outside = &sim.Host{}
	w.outside.SetDisk(w.usualDisk())
	url := make(chan string)
	w.outside.Start(nil, func(ctx context.Context) int {
		s, err := harness.StartNATS(filepath.Join(os.TempDir(), "nats"), nil)
		w.must(err)
		url <- s.ClientURL()
		<-ctx.Done()
		return 0
	})
	return <-url
}

// nodeLog puts what a node prints between the events of the history.
type nodeLog struct {
	*world
	node *harness.Broker
}

func (l nodeLog) Write(line []byte) (int, error) {
	_, err := fmt.Printf("%s %s %s", l.clock(), l.node.Name, line)
	l.elections.note(line)
	l.checkStays(l.node, line)
	if bytes.Contains(line, []byte("this node leads the cluster")) {
		l.hurt[l.node].hasLed.Store(true)
	}
	if !bytes.Contains(line, []byte("\tconnection ")) { // clients come and go all the time
		l.cue(cueLine, l.node)
	}
	return len(line), err
}

// clock returns the time since the history began, by the monotonic clock that all hosts share.
func (w *world) clock() string { return fmt.Sprintf("%11.6f", time.Since(w.began).Seconds()) }

// note adds an event to the history, and counts it unless kind is "".
func (w *world) note(kind, format string, args ...any) {
	line := fmt.Appendf(nil, "%s -- %s\n", w.clock(), fmt.Sprintf(format, args...))
	w.journal.Lock()
	defer w.journal.Unlock()
	if w.journal.hash.Write(line); kind != "" {
		w.journal.counts[kind]++
	}
	os.Stdout.Write(line)
}

// wrong ends the history because a rule is broken.
func (w *world) wrong(rule, format string, args ...any) {
	text := strings.Join(strings.Fields(fmt.Sprintf(format, args...)), " ")
	fmt.Printf("%s%s: at %s s, %s\n", wrongPrefix, rule, strings.TrimSpace(w.clock()), text)
	w.summarize()
	os.Exit(1)
}

// must is for what a node has no reason to refuse.
func (w *world) must(err error) {
	if err != nil {
		w.wrong("nodes", "%v", err)
	}
}

func (w *world) summarize() {
	steps, schedule := sim.Trace()
	w.journal.Lock()
	defer w.journal.Unlock()
	text := fmt.Sprintf("history %016x, schedule %016x with %d switches, %v", w.journal.hash.Sum64(), schedule, steps, time.Since(w.began).Round(time.Second))
	for _, kind := range names(w.journal.counts) {
		text += fmt.Sprintf(", %d %s", w.journal.counts[kind], kind)
	}
	text += w.packs.String() + w.elections.String()
	const tenth = 100 * time.Millisecond
	fmt.Printf("%s%s, writes resumed within %v, whole %v later\n", summaryPrefix, text, w.journal.resume.Round(tenth), w.journal.whole.Round(tenth))
	fmt.Print(w.tally)
}

// await breaks a rule if a condition does not hold within a time. The log then has the state of
// the nodes and of all goroutines.
func (w *world) await(rule string, limit time.Duration, what string, holds func() error) {
	defer w.watch(limit+patience, what).Stop()
	began := time.Now()
	for err := holds(); err != nil; err = holds() {
		if time.Since(began) > limit {
			w.describe()
			w.wrong(rule, "waited %v until %s: %v", limit, what, err)
		}
		time.Sleep(200*time.Millisecond + time.Since(began)/20)
	}
}

// watch ends the history unless it is stopped in time, because a client may hang in any call.
func (w *world) watch(limit time.Duration, what string) *time.Timer {
	return time.AfterFunc(limit, func() {
		w.describe()
		w.wrong("stuck", "a client has hung for %v while it waited until %s", limit, what)
	})
}

func (w *world) describe() {
	for _, b := range w.cluster.Nodes {
		lines := []string{"cluster status", "topic list"}
		for _, f := range w.flows {
			lines = append(lines, "topic show "+f.name)
		}
		for _, line := range lines {
			_, _ = w.commandAt(b, strings.Fields(line)...) // the answer is in the log
		}
	}
	stacks := make([]byte, 16<<20)
	os.Stdout.Write(stacks[:runtime.Stack(stacks, true)])
}

// insist repeats something until it succeeds. Each attempt has ten seconds.
func (w *world) insist(what string, do func(context.Context) error) {
	w.await("stuck", patience, what, func() error { return within(10*time.Second, do) })
}

func within(limit time.Duration, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return do(ctx)
}

// commandAt runs polylog against a node. An exit status other than 0 is an error.
func (w *world) commandAt(b *harness.Broker, args ...string) (string, error) {
	return w.run(append(args, "-http", b.HTTP)...)
}

func (w *world) run(args ...string) (out string, err error) {
	env := []string{"POLYLOG_CLUSTER_SECRET=" + harness.ClusterSecret, "POLYLOG_NEW_PASSWORD=" + restricted}
	if args[0] == "backup" {
		env = append(env, "POLYLOG_HTTP_SECRET="+httpSecret)
	}
	var status int
	err = within(time.Minute, func(ctx context.Context) (err error) {
		out, status, err = harness.Command{Args: args, Env: env, Stdin: strings.NewReader(schema)}.Run(ctx)
		return err
	})
	w.note("", "polylog %s: status %d: %s", strings.Join(args, " "), status, strings.TrimSpace(out))
	if err == nil && status != 0 {
		err = fmt.Errorf("polylog %s: status %d: %s", strings.Join(args, " "), status, out)
	}
	return out, err
}

// command runs polylog against any node.
func (w *world) command(args ...string) (string, error) {
	return w.commandAt(w.cluster.Nodes[rand.IntN(len(w.cluster.Nodes))], args...)
}

// mustCommand is for a command while there is no fault.
func (w *world) mustCommand(args ...string) {
	_, err := w.command(args...)
	w.must(err)
}
