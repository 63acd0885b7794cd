package session

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// The model is a broker with a queue for each session: it decides at each publish who must get the
// message, and who may. The test makes random changes and compares what the clients get.

var (
	modelTopics  = []string{"a/x", "a/y", "a/x/z", "b/x", "c"}
	modelFilters = []string{"a/x", "a/y", "a/+", "a/#", "a/x/#", "+/x", "#", "b/#"}
	modelGroups  = []string{"$share/g/a/#", "$share/g/a/x", "$share/h/+/x"}
	modelRules   = [][]Rule{nil, {{"+/x", "xs", 1}}, {{"a/#", "b", 0}}}
)

// published is a message. Its payload is its index in model.log.
type published struct {
	topic  string
	qos    uint8
	retain bool
	epoch  int // how often the rules had changed
}

type model struct {
	t        *testing.T
	r        *rand.Rand
	nodes    *testCluster
	source   *client
	clients  []*subscriber
	log      []published
	retained map[string]int          // the last retained message of each topic
	groups   map[string]map[int]bool // the messages that each shared subscription still owes
	created  map[string]int          // the first message of each group, which leaving members may keep
	assigned map[int]bool            // the messages with QoS 0 that groups have sent, by delivery.key
	epoch    int
	history  []string
}

// subscriber is a client with a persistent session, and what the model knows of it.
type subscriber struct {
	*client
	m       *model
	name    string
	online  bool
	since   int              // the first message that was published during this connection
	filters map[string]uint8 // with their QoS
	ended   []string         // filters whose walks may go on, and then find newer values

	owed         map[int]uint8 // messages that must arrive, with their QoS
	owedWithQoS0 map[int]bool
	allowed      map[int]int      // how often each message may arrive, apart from repetitions
	states       map[wanted]int   // retained messages that must arrive, unless a newer one does
	got          map[int]int      // arrivals on this connection, and with QoS 2 on all
	once         map[int]int      // arrivals with QoS 2
	seen         map[int]bool     // all arrivals
	newest       map[stream]int   // the last message that arrived for the first time
	begun        map[int]delivery // messages that were sent with QoS 1 and are not acknowledged
	kept         map[int]delivery // messages of groups that the client has left for another subscription
	saved        map[int]bool     // those of begun that the session has saved for sure
	unacked      []delivery       // of this connection
	held         map[uint16]bool  // identifiers of QoS 2 messages that are not released
}

type wanted struct{ filter, topic string }

// stream is messages that arrive in order: those of a topic with one QoS, or its retained ones.
type stream struct {
	topic string
	qos   int
	epoch int
	group string
}

const retainedStream = -1

func (m *model) note(format string, args ...any) {
	m.history = append(m.history, fmt.Sprintf(format, args...))
}

func (m *model) fail(format string, args ...any) {
	m.t.Helper()
	for _, line := range m.history {
		m.t.Log(line)
	}
	m.t.Fatalf(format, args...)
}

func pick[T any](r *rand.Rand, all []T) T { return all[r.IntN(len(all))] }

func patternOf(name string) (pattern string, shared bool) {
	f, _ := parseFilter(name)
	return f.pattern, f.share != ""
}

func (m *model) publish() {
	p := published{pick(m.r, modelTopics), uint8(m.r.IntN(3)), m.r.IntN(2) == 0, m.epoch}
	n := len(m.log)
	m.note("publish %d: %+v", n, p)
	if m.log = append(m.log, p); p.retain {
		m.retained[p.topic] = n
	}
	for _, c := range m.clients {
		for _, filter := range c.ended {
			if p.retain && matches(filter, p.topic) {
				c.allowed[n]++
			}
		}
		if qos, ok := c.qosFor(p.topic); ok {
			c.owedWithQoS0[n] = qos == 0
			if c.allowed[n]++; c.online || min(qos, p.qos) > 0 {
				c.owed[n] = min(qos, p.qos)
			}
		}
	}
	for name, owed := range m.groups {
		if pattern, _ := patternOf(name); matches(pattern, p.topic) {
			owed[n] = true
		}
	}
	m.source.publish(message.MQTT{Topic: []byte(p.topic), Payload: strconv.AppendInt(nil, int64(n), 10), QoS: p.qos, Retain: p.retain})
}

// qosFor returns the highest QoS of the client's own subscriptions for a topic.
func (c *subscriber) qosFor(topic string) (qos uint8, ok bool) {
	for name, q := range c.filters {
		if pattern, shared := patternOf(name); !shared && matches(pattern, topic) {
			qos, ok = max(qos, q), true
		}
	}
	return qos, ok
}

// isSubscribedTo reports whether any subscription of the client, shared or not, matches a topic.
func (c *subscriber) isSubscribedTo(topic string) bool {
	for name := range c.filters {
		if pattern, _ := patternOf(name); matches(pattern, topic) {
			return true
		}
	}
	return false
}

func (c *subscriber) subscribe(name string) {
	m, sub := c.m, Subscription{Filter: name, QoS: uint8(c.m.r.IntN(3))}
	if group := slices.Index(modelGroups, name); group >= 0 {
		sub.ID = uint32(1 + group)
		if m.groups[name] == nil {
			m.groups[name] = map[int]bool{}
		}
		if f, _ := parseFilter(name); !c.s.v.anyUnder(filterPrefix + string(f.group("/"))) {
			m.created[name] = len(m.log)
		}
	}
	m.note("%s subscribes to %s with QoS %d", c.name, name, sub.QoS)
	c.filters[name] = sub.QoS
	for topic, n := range m.retained {
		if sub.ID == 0 && matches(name, topic) {
			c.states[wanted{name, topic}] = n
			c.allowed[n]++
		}
	}
	c.client.subscribe(sub)
}

func (c *subscriber) unsubscribe(name string) {
	m := c.m
	m.note("%s unsubscribes from %s", c.name, name)
	_, member := c.filters[name]
	if member {
		c.save()
	}
	if member && !slices.Contains(modelGroups, name) {
		c.ended = append(c.ended, name)
	}
	delete(c.filters, name)
	for n := range c.owed {
		if _, ok := c.qosFor(m.log[n].topic); !ok {
			delete(c.owed, n)
		}
	}
	for n := range m.groups[name] {
		if d := (delivery{n: n, group: name}); member {
			c.kept[d.key()] = d
		}
	}
	for key, d := range c.kept {
		if !c.isSubscribedTo(m.log[d.n].topic) {
			delete(c.kept, key)
		}
	}
	if !slices.ContainsFunc(m.clients, func(other *subscriber) bool { _, ok := other.filters[name]; return ok }) {
		delete(m.groups, name)
	}
	c.client.unsubscribe(name)
}

func (c *subscriber) connect() {
	window := 1 + c.m.r.IntN(4)
	node := c.m.r.IntN(len(c.m.nodes.nodes))
	c.m.note("%s connects to node %d with a window of %d", c.name, node, window)
	c.since = len(c.m.log)
	c.client, c.online = c.m.nodes.nodes[node].connect(c.name, Forever, window), true
}

// save notes that the session has saved the messages in flight.
func (c *subscriber) save() {
	for key := range c.begun {
		c.saved[key] = true
	}
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	c.ended = slices.DeleteFunc(c.ended, func(filter string) bool {
		return !slices.ContainsFunc(c.s.walks, func(w walk) bool { return w.filter == filter })
	})
}

// lost notes the end of the connection, with which QoS 0 messages may get lost.
func (c *subscriber) lost() {
	if c.online && c.hasQueued(func(f flight) bool { return f.qos == 0 }) {
		c.m.forgiveGroups()
	}
	c.online, c.unacked = false, nil
	clear(c.got)
	for n, qos := range c.owed {
		if qos == 0 {
			delete(c.owed, n)
		}
	}
	clear(c.states) // a newer value with QoS 0 may stand in for each
}

// read checks what has arrived.
func (c *subscriber) read() {
	for _, d := range c.take() {
		c.m.note("  %s gets %+v", c.name, d)
		switch {
		case d.release:
			delete(c.held, d.id)
		case d.qos == 2 && c.held[d.id]:
		case d.group != "":
			c.checkShared(d)
		default:
			c.check(d)
		}
		if d.qos == 2 {
			c.held[d.id] = true
		}
		if d.qos == 1 && !d.retain {
			c.begun[d.key()], c.saved[d.key()] = d, d.dup || d.group != "" // a claim is saved first
		}
		if d.qos > 0 || d.release {
			c.unacked = append(c.unacked, d)
		}
	}
}

// key tells a group's copy of a message from the client's own.
func (d delivery) key() int { return d.n*(1+len(modelGroups)) + 1 + slices.Index(modelGroups, d.group) }

func (c *subscriber) check(d delivery) {
	m, p := c.m, c.m.log[d.n]
	if c.got[d.n]++; d.qos == 2 {
		c.once[d.n]++
	}
	if qos, owed := c.owed[d.n]; owed && !d.retain {
		if delete(c.owed, d.n); d.qos != qos {
			m.fail("%s got message %d with QoS %d, and had subscribed with %d", c.name, d.n, d.qos, qos)
		}
	}
	// Retained messages that were still due when the client left come with their present values.
	replaced := d.retain && d.n < c.since && (p.qos == 0 || c.owedWithQoS0[d.n])
	if times := max(c.got[d.n], c.once[d.n]); times > c.allowed[d.n] && !replaced {
		m.fail("%s got message %d %d times, and may get it %d times", c.name, d.n, times, c.allowed[d.n])
	}
	for w, n := range c.states {
		if w.topic == p.topic && p.retain && d.n >= n {
			delete(c.states, w)
		}
	}
	// A value for an ended subscription does not bind a later one, which may resume a backlog.
	if _, subscribed := c.qosFor(p.topic); c.seen[d.n] || d.retain && !subscribed {
		return
	}
	c.seen[d.n] = true
	for _, s := range []stream{{p.topic, int(d.qos), p.epoch, ""}, {p.topic, retainedStream, p.epoch, ""}} {
		if s.qos == retainedStream && !p.retain || s.qos != retainedStream && d.retain {
			continue
		}
		if c.newest[s] > d.n {
			m.fail("%s got message %d after %d", c.name, d.n, c.newest[s])
		}
		c.newest[s] = d.n
	}
}

// answer acknowledges the oldest n packets, and reports whether there were any.
func (c *subscriber) answer(n int) bool {
	answered := c.unacked[:min(n, len(c.unacked))]
	c.unacked = c.unacked[len(answered):]
	for _, d := range answered {
		c.m.note("%s answers #%d", c.name, d.id)
		if c.acknowledge(d); d.release {
			continue
		}
		for _, other := range c.m.clients {
			if other == c || d.group != "" {
				delete(other.begun, d.key())
			}
		}
	}
	return len(answered) > 0
}

func (m *model) step() {
	c := pick(m.r, m.clients)
	switch n := m.r.IntN(100); {
	case n < 40:
		m.publish()
	case n < 42:
		m.note("a second passes")
		time.Sleep(time.Second)
	case n < 44:
		m.crash()
	case !c.online:
		if n < 70 {
			c.connect()
		}
	case n < 70:
		c.answer(1 + m.r.IntN(4))
	case n < 78:
		c.subscribe(pick(m.r, modelFilters))
	case n < 81:
		c.subscribe(pick(m.r, modelGroups))
	case n < 94:
		if name := pick(m.r, slices.Concat(modelFilters, modelGroups)); c.filters[name] > 0 || n < 90 {
			c.unsubscribe(name)
		}
	default:
		m.note("%s disconnects", c.name)
		c.close()
		c.save()
		c.lost()
	}
	m.read()
}

func (m *model) read() {
	synctest.Wait()
	for _, c := range m.clients {
		if c.online {
			c.read()
			c.expectNoWaitingQoS0()
		}
	}
	m.expectNoWaitingSharedQoS0()
}

// isSendingOthers reports whether retained or queued messages may hold QoS 0 messages back.
func (c *subscriber) isSendingOthers() bool {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	return len(c.s.walks) > 0 || c.s.flights.queued.len() > 0
}

// expectNoWaitingQoS0 checks that a full window holds no QoS 0 message back. Retained messages may.
func (c *subscriber) expectNoWaitingQoS0() {
	waiting, walking := -1, c.isSendingOthers()
	for n, qos := range c.owed {
		if qos == 0 && c.m.log[n].retain || walking {
			return
		} else if qos == 0 {
			waiting = n
		}
	}
	if waiting >= 0 {
		c.m.fail("%s waits for message %d, which has QoS 0", c.name, waiting)
	}
}

func (m *model) crash() {
	rules := m.nodes.rules
	if m.r.IntN(8) == 0 {
		if rules = pick(m.r, modelRules); !slices.Equal(rules, m.nodes.rules) {
			m.epoch++
		}
	}
	m.note("all nodes crash, and start with the rules %v", rules)
	time.Sleep(time.Millisecond) // a restart takes time
	m.nodes.crash(rules)
	for _, c := range m.clients {
		c.lost()
		// The nodes may have forgotten that they sent these, so they are owed like any other.
		for key, d := range c.begun {
			if _, subscribed := c.qosFor(m.log[d.n].topic); d.group == "" && subscribed && !c.saved[key] {
				c.owed[d.n] = 1
			}
			if !c.saved[key] {
				delete(c.begun, key)
			}
		}
	}
	m.source = m.nodes.nodes[0].connect("source", 0, 0)
}

// finish lets all clients acknowledge everything, and checks that nothing is missing.
func (m *model) finish() {
	for _, c := range m.clients {
		if !c.online {
			c.connect()
		}
	}
	for rest := 0; rest < 2; rest++ {
		time.Sleep(2 * time.Second)
		for m.read(); slices.ContainsFunc(m.clients, func(c *subscriber) bool { return c.answer(100) }); m.read() {
			rest = 0
		}
	}
	for _, c := range m.clients {
		if len(c.kept) > 0 {
			m.fail("%s lacks the messages %v of the groups that it has left", c.name, c.kept)
		}
		if len(c.owed)+len(c.states)+len(c.begun)+len(c.held) > 0 {
			m.fail("%s lacks the messages %v, the retained ones %v, the repetitions %v and the releases %v",
				c.name, c.owed, c.states, c.begun, c.held)
		}
	}
	for name, owed := range m.groups {
		if len(owed) > 0 {
			m.fail("%s lacks the messages %v", name, owed)
		}
	}
	for _, c := range m.clients {
		c.s.Close(0, false)
	}
	m.source.close()
	m.nodes.expectNoSessionKeys()
}

func runModel(t *testing.T, s uint64) {
	r := rand.New(rand.NewPCG(s, 0))
	m := &model{
		t: t, r: r, retained: map[string]int{}, groups: map[string]map[int]bool{},
		created: map[string]int{}, assigned: map[int]bool{},
	}
	m.nodes = newTestCluster(t, 1+2*r.IntN(2), pick(r, modelRules))
	m.source = m.nodes.nodes[0].connect("source", 0, 0)
	if r.IntN(3) == 0 {
		m.source.publish(fleet(0, chunkShards+1)...) // so that wildcards save their cursors in chunks
	}
	for _, name := range []string{"ann", "bob", "cid"}[:1+r.IntN(3)] {
		m.clients = append(m.clients, &subscriber{
			m: m, name: name, filters: map[string]uint8{}, owed: map[int]uint8{}, allowed: map[int]int{}, owedWithQoS0: map[int]bool{},
			states: map[wanted]int{}, got: map[int]int{}, once: map[int]int{}, seen: map[int]bool{},
			newest: map[stream]int{}, begun: map[int]delivery{}, saved: map[int]bool{}, kept: map[int]delivery{}, held: map[uint16]bool{},
		})
	}
	for range 20 + r.IntN(300) {
		m.step()
	}
	m.finish()
}

func TestRandomHistoriesMatchTheModel(t *testing.T) {
	t.Parallel()
	// In these histories a retained message overtakes while a walk has left its topic to a cursor.
	overtaking := []uint64{6772898101225667853, 7166076745619382140, 9515954270145739501}
	// In this history a search stops at a message that only a member who is busy just then takes.
	stopping := []uint64{15831445998603985749}
	for _, s := range slices.Concat(seed.Draw(40), overtaking, stopping) {
		t.Run(fmt.Sprint(s), func(t *testing.T) {
			seed.Tell(t, s)
			synctest.Test(t, func(t *testing.T) { runModel(t, s) })
		})
	}
}
