package history

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"time"

	"github.com/eclipse/paho.golang/paho/session/state"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// restricted is a user who has rights on a flow only during the fault "grant".
const restricted = "ann"

// clientKind is a way to write or to read.
type clientKind struct {
	// visit connects, works until its context ends or something fails, and disconnects.
	visit func(*visit) error
	fits  func(*flow) bool
	// prepare runs once before any writer starts. It may be nil.
	prepare func(*client)

	company    int  // 1 if several of this kind share the work
	logsIn     bool // it can be the restricted user
	takes      bool // it competes for the queue's messages
	startsLate bool // it is owed only what is sent after its first delivery
	owedNone   bool // nothing waits for it, so only what it sees is checked
	hasLocks   bool // it holds messages for a time, and not for as long as its connection
	transacts  bool // by Kafka, so that readers wait for it
	leaves     bool // it ends consumers, and keeps its connection
	noAck      bool // a delivery ends its message; see noack_test.go
	isExact    bool // it subscribes with QoS 2
	hasModes   bool // it marks each message as persistent or transient
	delays     bool
	resends    bool
	isBound    bool // its messages reach the queue through amq.topic
	derives    bool // its records have the headers of an AMQP message
	replies    bool // its records reach the queue through the default exchange

	hasLetterTopic bool // see shareletters_test.go
}

func anyFlow(*flow) bool   { return true }
func oneFlow(f *flow) bool { return f.name != everyFlow }
func isQueue(f *flow) bool { return f.isQueue }
func isTopic(f *flow) bool { return !f.isQueue }

// takesTransactions is false for a queue with a length limit, unless the records are routed to it.
func takesTransactions(f *flow) bool { return !f.has("drop-head", "reject") }

var writers = map[string]clientKind{
	"amqp":        {visit: publish, fits: anyFlow, logsIn: true, hasModes: true},
	"amqp-tx":     {visit: publishInTransactions, fits: anyFlow, hasModes: true},
	"amqp-delay":  {visit: publish, fits: anyFlow, delays: true, hasModes: true},
	"amqp-ttl":    {visit: publishToDelayQueues, fits: takesLetters, delays: true, hasModes: true},
	"amqp-ids":    {visit: publishWithIDs, fits: func(f *flow) bool { return f.has("dedup", "brief-dedup") }, resends: true, hasModes: true},
	"amqp10":      {visit: send, fits: anyFlow, logsIn: true, hasModes: true},
	"stomp":       {visit: sendSTOMP, fits: anyFlow, logsIn: true, hasModes: true},
	"mqtt":        {visit: publishMQTT, fits: oneFlow, logsIn: true},
	"mqtt-qos2":   {visit: publishMQTT, fits: oneFlow, prepare: keepSession, resends: true},
	"mqtt-bound":  {visit: publishMQTT, fits: isQueue, prepare: keepSession, resends: true, isBound: true},
	"kafka":       {visit: produce, fits: anyFlow, logsIn: true},
	"kafka-plain": {visit: producePlainly, fits: anyFlow},
	"kafka-txn":   {visit: transact, fits: takesTransactions, transacts: true},
	"kafka-rival": {visit: transactAsRivals, fits: takesTransactions, transacts: true},
	"kafka-delay": {visit: produce, fits: isQueue, delays: true},
	"kafka-step":  {visit: produce, fits: anyFlow, prepare: startCopyingHeaders, derives: true},
	"kafka-reply": {visit: reply, fits: isQueue, prepare: startCopyingHeaders, derives: true, replies: true},
}

var readers = map[string]clientKind{
	"amqp":    {visit: consume, fits: isQueue, takes: true, company: 1, logsIn: true},
	"amqp-tx": {visit: consumeInTransactions, fits: isQueue, takes: true},
	"turns":   {visit: consumeInTurns, fits: isQueue, takes: true, company: 1, leaves: true},
	"no-ack":  {visit: consumeWithoutAcks, fits: isQueue, takes: true, noAck: true},
	"get":     {visit: get, fits: isQueue, takes: true, logsIn: true},
	"amqp10":  {visit: receive, fits: isQueue, takes: true, company: 1, logsIn: true},
	"stomp":   {visit: consumeSTOMP, fits: isQueue, takes: true, company: 1, logsIn: true},
	"worker":  {visit: share, fits: func(f *flow) bool { return f.isQueue && !f.has("single") }, takes: true, hasLocks: true, company: 1},

	"classic":   {visit: readAsGroup, fits: anyFlow, prepare: startGroup, company: 1},
	"consumer":  {visit: readAsGroup, fits: anyFlow, prepare: startGroup, company: 1},
	"share":     {visit: share, fits: anyFlow, prepare: startShareGroup, startsLate: true, hasLocks: true, company: 1},
	"share-dlq": {visit: share, fits: isTopic, prepare: startFailingGroup, startsLate: true, hasLocks: true, hasLetterTopic: true, company: 1},
	"copier":    {visit: copyOnce, fits: isTopic, prepare: startCopying, company: 1},
	"convert":   {visit: convert, fits: isTopic, prepare: startGroup},
	"fetch":     {visit: fetch, fits: anyFlow, owedNone: true, logsIn: true},

	"session":      {visit: subscribe, fits: anyFlow, prepare: startSession},
	"shared":       {visit: subscribe, fits: anyFlow, prepare: startSession, company: 1},
	"session-qos2": {visit: subscribe, fits: anyFlow, prepare: startSession, isExact: true},
	"shared-qos2":  {visit: subscribe, fits: anyFlow, prepare: startSession, isExact: true, company: 1},
	"subscriber":   {visit: subscribe, fits: anyFlow, owedNone: true, logsIn: true},
}

// client is an application. It has one visit at a time.
type client struct {
	restoresSeen int64 // world.restores when an MQTT session was last present

	*world
	name     string
	kindName string
	kind     clientKind
	flow     *flow
	from     string // the queue or topic that it reads, if that is not the flow's own
	user     string
	vhost    string  // of AMQP 0-9-1; "" is the default one
	reader   *reader // nil for a writer
	rand     *rand.Rand

	pace     time.Duration // the longest pause between two actions
	requeues int           // percent of its deliveries
	served   time.Time     // when it last had a confirm or a delivery, under mu
	newest   time.Time     // when the newest message that it has got was sent, under mu

	at      *harness.Broker    // the node of its last visit, under mu
	hangUp  context.CancelFunc // ends that visit, under mu
	current *visit             // that visit, under mu

	unconfirmed []*message   // to be sent again
	session     *state.State // of MQTT
	request     *kgo.Record  // whose headers it copies
	hasAborted  bool         // a transaction with an offset
	phase       phase        // of the reader "convert"; its own goroutine writes it under mu
}

// visit is one connection of a client, or the life of one Kafka client.
type visit struct {
	*client
	ctx   context.Context // ends when the visit is to drop its connection
	began time.Time
	node  *harness.Broker

	roams     atomic.Bool // it is a Kafka client, which uses the other nodes too
	isLossy   bool
	renumbers bool                // its channels; see renumbered
	isLeaving bool                // its next answer is its consumer's last
	taking    *period             // among its flow's takers
	latest    sequence            // of its first deliveries, under mu
	answers   map[*message]answer // under mu

	prefetch             int      // of a consumer of AMQP 0-9-1
	givenBack, overtaker *message // see checkPlace; under mu
}

func (w *world) newClient(verb string, f *flow, kindName string, kind clientKind) *client {
	c := &client{world: w, kindName: kindName, kind: kind, flow: f, from: f.name, user: "guest"}
	c.name = fmt.Sprintf("%s-%s-%s", verb, f.name, kindName)
	// The name seeds the client, so that it keeps its habits when other steps are left out.
	w.named[c.name]++
	c.name += fmt.Sprint("-", w.named[c.name])
	c.rand = w.newRand(c.name)
	c.pace, c.requeues = pick(c.rand, 200*time.Millisecond, 500*time.Millisecond, 1500*time.Millisecond), pick(c.rand, 0, 10, 50)
	if w.script.has("steady") {
		c.requeues /= 10
	} else if w.isCluster() { // a message costs ten times as much there, and the faults matter more
		c.pace *= 3
	}
	switch {
	case verb == "write":
	case kind.takes:
		c.reader = f.queue
	case kind.owedNone:
		c.reader = &reader{name: kindName, flow: f, receipts: map[*message]*receipt{}}
	case kind.company > 0:
		c.reader = f.reader(kindName, !kind.startsLate)
	default:
		c.reader = f.reader(c.name, true)
	}
	return c
}

// run makes visits of random lengths until ctx ends, except while the clients rest.
func (c *client) run(ctx context.Context) {
	for ctx.Err() == nil {
		c.activity.RLock()
		visiting, cancel := context.WithCancel(ctx)
		began := time.Now()
		longest := pick(c.rand, 10*time.Second, 2*time.Minute)
		if c.script.has("steady") {
			longest *= 3
		}
		over := time.AfterFunc(between(c.rand, 2*time.Second, longest), func() {
			c.awaitDismissal(began)
			cancel()
		})
		stop := context.AfterFunc(c.awake, cancel)
		if err := c.visitOnce(visiting); err != nil {
			c.note("", "%s: %v", c.name, err)
		}
		over.Stop()
		stop()
		cancel()
		c.activity.RUnlock()
		away := time.Second
		if c.reader != nil && c.faulty.Load() && c.rand.IntN(4) == 0 { // a backlog grows meanwhile
			away = 8 * time.Second
		}
		sleep(ctx, between(c.rand, 10*time.Millisecond, away))
	}
}

func (c *client) newVisit(ctx context.Context) *visit {
	return &visit{client: c, ctx: ctx, began: time.Now(), node: pick(c.rand, c.cluster.Nodes...)}
}

func (c *client) visitOnce(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	v := c.newVisit(ctx)
	c.mu.Lock()
	c.at, c.hangUp, c.current = v.node, cancel, v
	c.mu.Unlock()
	c.note("", "%s: connects to %s", c.name, v.node.Name)
	if c.kind.takes && c.from == c.flow.name {
		defer v.noteTaking()()
	}
	return c.kind.visit(v)
}

// dial returns a socket that is closed when the visit ends.
func (v *visit) dial(address string) (net.Conn, error) {
	socket, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(v.ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	if v.drawsLossy() {
		socket, v.isLossy = v.newLossy(socket), true
		if v.reader == nil {
			socket = unanswered{socket, &v.faulty}
		}
	}
	context.AfterFunc(v.ctx, func() { socket.Close() })
	return socket, nil
}

// goesOn pauses between two actions of a writer, and reports whether the visit goes on.
func (v *visit) goesOn() bool {
	hurry := v.flow.hurry
	if v.flow.rushes.Load() > 0 {
		hurry = nil
	}
	select {
	case <-v.ctx.Done():
	case <-hurry:
	case <-time.After(v.pause()):
	}
	return v.ctx.Err() == nil
}

// pause returns a time between two actions.
func (v *visit) pause() time.Duration {
	if v.flow.rushes.Load() > 0 {
		return between(v.rand, 0, rushPace*time.Duration(v.nodes))
	}
	return between(v.rand, 0, v.pace)
}

// burst returns a few new messages, and seldom so many that readers take a batch in parts.
func (v *visit) burst() (ms []*message) {
	for range 1 + v.rand.IntN(pick(v.rand, 2, 2, 3, 8)) {
		ms = append(ms, v.compose())
	}
	return ms
}

// verdict is what a worker does with a delivery.
type verdict int

const (
	accept verdict = iota
	giveBack
	fail   // it comes back too, and counts against the delivery limit
	reject // it becomes a dead letter
)

// work takes a moment, and decides on a message. Once the writers have stopped, it accepts all.
func (v *visit) work(m *message) verdict {
	sleep(v.ctx, v.pause()/50)
	v.cue(cueAnswer, v.node)
	decided := accept
	mayReject := v.kind.takes && v.from == v.flow.name && v.flow.hasDeadLetters() || v.kind.hasLetterTopic
	switch luck := v.rand.IntN(100); {
	case v.writing.Err() != nil:
	case v.isLeaving && mayReject && luck < 75:
		decided = reject
	case luck < v.requeues, luck < 50 && v.flow.rushes.Load() > 0:
		decided = pick(v.rand, giveBack, fail)
	case luck >= 95 && mayReject:
		decided = reject
	}
	v.noteAnswer(m, decided)
	return decided
}

// sleep reports whether ctx has outlasted the time.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
	return ctx.Err() == nil
}
