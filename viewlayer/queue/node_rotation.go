package queue

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/revision"
)

// The nodes that have consumers of a queue take turns, or the fastest node would take all that its
// consumers have credit for. Each take writes into the queue's rotation key how far the round has
// come. A node without credit leaves the rotation and then takes whenever it can
// (docs/design/queues.md#turns-between-nodes).

const (
	rotationPrefix = "rotation/"
	// turnPatience is how long messages wait for the node whose turn it is before it is passed over.
	turnPatience = 500 * time.Millisecond
)

// rotation is a node's knowledge of the turns. The taking lock guards the fields that are not
// atomic.
type rotation struct {
	key    string
	stale  atomic.Bool    // a consumer's key has changed since rings was read
	latest []byte         // the queue's latest consumer when rings was read
	rings  map[int64]ring // by consumer priority

	own turnState // the turn that this node is taking; zero at other times

	awaited atomic.Pointer[awaitedTurn] // nil while no messages wait for another node
}

// awaitedTurn is the turn of another node that messages wait for.
type awaitedTurn struct {
	name     string
	patience <-chan time.Time // only the dispatcher receives from it, and then sets overdue
	overdue  atomic.Bool
}

// ring has the nodes with consumers of one priority.
type ring struct {
	members   []ringMember // those in the rotation, ordered by name
	consumers int64        // of the members
	all       int64        // consumers, those of the other nodes too
	self      ringMember   // this node, in the rotation or not
}

// ringMember is a node. It is out of the rotation while its first consumer is marked as blocked.
type ringMember struct {
	name      string
	first     consumerEntry
	consumers int
}

func (m *ringMember) isOut() bool { return m.first.state == consumerBlocked }

// turnState is a rotation key's value: the version (1), quota and left as uvarints, and the node.
type turnState struct {
	node  string // the ringMember that took last
	quota int    // messages for each consumer in this round
	left  int    // consumers of the node that the round has not served
}

func (r turnState) value() []byte {
	b := binary.AppendUvarint([]byte{numberVersion}, uint64(r.quota))
	return append(binary.AppendUvarint(b, uint64(r.left)), r.node...)
}

func parseTurnState(value []byte) turnState {
	in := bytes.NewBuffer(value)
	version, _ := in.ReadByte()
	quota, _ := binary.ReadUvarint(in)
	left, err := binary.ReadUvarint(in)
	if version != numberVersion || err != nil {
		return turnState{quota: 1}
	}
	return turnState{in.String(), int(min(max(quota, 1), takeMax)), int(min(left, takeMax))}
}

// next returns the member whose turn it is after a take, and whether that turn begins a new round.
func (r *ring) next(last turnState) (m ringMember, begins bool) {
	for _, m := range r.members {
		if m.name > last.node || m.name == last.node && last.left > 0 {
			return m, last.node == ""
		}
	}
	return r.members[0], true
}

// rotates reports whether nodes take turns at the queue now.
func (q *Queue) rotates() bool {
	return q.v.shared && !q.rules().singleActive && q.v.store.AllHaveRevision(revision.Rotation) && q.pause().raw == nil
}

// ring returns the nodes with consumers of a priority. A new consumer counts at once, other changes
// when followConsumers has seen them.
func (q *Queue) ring(priority int64) ring {
	rot := &q.rotation
	latest, _ := q.v.store.Get(ofTopic(latestPrefix, q.t.ID))
	if rot.stale.Swap(false) || rot.rings == nil || !bytes.Equal(latest, rot.latest) {
		rot.rings, rot.latest = map[int64]ring{}, latest
	}
	r, known := rot.rings[priority]
	if !known {
		r = q.readRing(priority)
		rot.rings[priority] = r
	}
	return r
}

func (q *Queue) readRing(priority int64) (r ring) {
	nodes := map[origin]*ringMember{}
	q.eachConsumerEntry(func(s consumerEntry) {
		if _, o, err := parseConsumerKey(s.key); err == nil && s.priority == priority {
			if nodes[o] == nil {
				nodes[o] = &ringMember{name: string(o.value()), first: s}
			}
			nodes[o].consumers++
			r.all++
		}
	})
	for o, m := range nodes {
		if o == (origin{q.v.node, q.v.epoch}) {
			r.self = *m
		}
		if !m.isOut() {
			r.members, r.consumers = append(r.members, *m), r.consumers+int64(m.consumers)
		}
	}
	slices.SortFunc(r.members, func(a, b ringMember) int { return strings.Compare(a.name, b.name) })
	return r
}

// beginTurn reports whether this node may take for its consumers of a priority. If that is because
// it has the turn, it sets rotation.own.
func (q *Queue) beginTurn(priority int64) (may bool, err error) {
	rot := &q.rotation
	if !q.rotates() {
		return true, nil
	}
	r := q.ring(priority)
	if len(r.members) < 2 || r.self.consumers == 0 || r.self.isOut() {
		q.race.rivals = r.all > int64(r.self.consumers)
		return true, nil
	}
	raw, _ := q.v.store.Get(rot.key)
	last := parseTurnState(raw)
	holder, begins := r.next(last)
	if holder.name != r.self.name {
		if last.quota == takeMax { // a backlog that has a full take for everybody needs no turns
			if waiting, err := q.ready(); err != nil || waiting >= takeMax*r.consumers {
				return err == nil, err
			}
		}
		return false, q.awaitTurn(holder, string(raw)+holder.name)
	}
	rot.stopWaiting()
	own := turnState{node: holder.name, quota: last.quota, left: holder.consumers}
	if begins {
		waiting, err := q.ready()
		if err != nil {
			return false, err
		}
		own.quota = int(min(max(waiting/r.consumers, 1), takeMax))
	} else if last.node == own.node {
		own.left = last.left
	}
	rot.own = own
	return true, nil
}

// awaitTurn starts the timer for another node's turn, and takes that node out of the rotation when
// its turn is overdue. The node may be dead, or may have no memory to read messages with.
func (q *Queue) awaitTurn(holder ringMember, turn string) error {
	rot := &q.rotation
	awaited := rot.awaited.Load()
	if awaited == nil || awaited.name != turn {
		awaited = &awaitedTurn{name: turn, patience: q.v.after(turnPatience)}
		rot.awaited.Store(awaited)
	}
	if !awaited.overdue.Load() {
		return nil
	}
	rot.stopWaiting()
	if waiting, err := q.ready(); err != nil || waiting == 0 {
		return err
	}
	return q.markMember(holder, consumerBlocked)
}

func (rot *rotation) stopWaiting() { rot.awaited.Store(nil) }

// sleep returns when the dispatcher is woken, when the awaited turn is overdue, or when the timer
// fires. It reports the last.
func (rot *rotation) sleep(wake <-chan struct{}, timer <-chan time.Time) (hasFired bool) {
	var patience <-chan time.Time
	awaited := rot.awaited.Load()
	if awaited != nil {
		patience = awaited.patience
	}
	select {
	case <-wake:
	case <-patience:
		awaited.overdue.Store(true)
	case <-timer:
		return true
	}
	return false
}

func (q *Queue) markMember(m ringMember, to consumerState) error {
	defer q.rotation.stale.Store(true)
	return q.v.setState(m.first.key, to)
}

// limitToTurn cuts the grants to what the turn allows, if this node has the turn. A node that has
// no grant for lack of credit, or only for consumers that choose partitions, leaves the rotation.
func (q *Queue) limitToTurn(priority int64) error {
	own, t := &q.rotation.own, &q.taker
	if own.quota == 0 {
		return nil
	}
	if !slices.ContainsFunc(t.grants, func(g grant) bool { return !g.c.isPartial() }) {
		*own = turnState{}
		return q.markMember(q.ring(priority).self, consumerBlocked)
	}
	own.left = min(own.left, len(t.grants))
	for i := range t.grants {
		g, most := &t.grants[i], own.quota
		if i >= own.left {
			most = 0
		}
		if g.n > most {
			g.sink.Release(g.n - most)
			g.n = most
		}
	}
	t.grants = t.grants[:own.left]
	return nil
}

// appendPass appends the operation that records this node's turn, if the take that is being
// committed is one and delivers something.
func (rot *rotation) appendPass(ops []logstore.Op, grants []grant) []logstore.Op {
	if rot.own.quota == 0 {
		return ops
	}
	after := rot.own
	for i := range grants {
		after.left -= min(len(grants[i].items), 1)
	}
	if after.left == rot.own.left {
		return ops
	}
	return append(ops, logstore.Put(rot.key, after.value()))
}

// rejoin brings this node back into the rotation for each priority whose consumers have credit. It
// is called when there is nothing to take.
func (q *Queue) rejoin() error {
	if !q.v.shared || q.rules().singleActive {
		return nil
	}
	for consumers := q.localConsumers(); len(consumers) > 0; {
		equals := consumers[:countAtLeast(consumers, consumers[0].priority)]
		if self := q.ring(equals[0].priority).self; self.isOut() && slices.ContainsFunc(equals, (*Consumer).hasCredit) {
			if err := q.markMember(self, consumerWaiting); err != nil {
				return err
			}
		}
		consumers = consumers[len(equals):]
	}
	return nil
}

// hasCredit asks the sink, unless it had no credit and has not reported any since.
func (c *Consumer) hasCredit() bool {
	if c.isPartial() || c.spent.Swap(true) || c.sink().Reserve(1) == 0 {
		return false
	}
	c.spent.Store(false)
	c.sink().Release(1)
	return true
}
