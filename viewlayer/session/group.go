package session

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// group is a shared subscription that has members connected to this node. Its goroutine assigns
// messages to them (assign.go). The group's state is stored in keys, and lasts while any session
// subscribes.
type group struct {
	otherEnds map[logstore.Shard]positions // by waiting shard (otherfirst.go); only run uses it

	v                        *View
	id                       groupID
	name                     string // "$share/<share>/<pattern>"
	namespace, pattern, home string
	stop                     context.CancelFunc
	work                     chan struct{}
	outdated                 atomic.Bool // the set of topics that the filter reads may have changed
	grown                    shardQueue  // the shards that may have records beyond the group's cursors
	unsearched               shardQueue  // the shards that may have QoS 0 messages that can overtake

	// feeds are the feeds that the group holds, unless it uses the wildcard feeds. The map is
	// immutable.
	feeds atomic.Pointer[map[logstore.Shard]*feed]

	// View.mu guards these fields.
	members  []member
	departed <-chan struct{} // closed once the last member's disconnection is stored; may be nil

	// Only the group's goroutine uses these fields.
	wildcards    *wildcardFeeds
	starts       positions // where the group begins in the shards that only rules add
	connected    positions // where the shards of queues ended when this node began to serve the group
	stored       groupCursors
	storedRaw    []byte
	turn         int       // index of the next member
	live         bool      // the members have had capacity the whole time since the group caught up
	waitedFor    turn      // the node for which this node is leaving messages
	waitingSince time.Time // when that node last took a message
	searches     map[logstore.Shard]passSearch
	stopped      shardQueue // the shards in which the search for QoS 0 messages waits for the cursor or other members
	takers       []*Session // the members with full windows that the last QoS 0 search considered
	searching    bool       // the node searches even if other nodes have capacity
	nextSearch   time.Time
	damaged      int // assignments that failed on damaged data since the members were notified
	losses       lossLog
}

type member struct {
	s   *Session
	sub *subscription
}

// enrol stores a shared subscription. The first one creates the group at the end of its shards.
func (s *Session) enrol(sub *subscription) error {
	v, id := s.v, sub.group(s.id.namespace())
	s.departure.mayGainKeys.Store(true)
	for {
		if err := v.dropIfEmpty(id); err != nil {
			return err
		}
		txn := logstore.Txn{
			If: []logstore.Condition{s.owned, v.groupUnchanged(id)}, Wait: logstore.Relaxed,
			Do: append(s.putOps(sub), logstore.Put(id.key(""), []byte(v.opts.NewID()))),
		}
		if _, exists := v.store.Get(id.key(progressPart)); !exists {
			rs, err := v.rules()
			if err != nil {
				return err
			}
			topics, err := v.reached(s.id.namespace(), rs.homes(sub.filter))
			if err != nil {
				return err
			}
			var start positions
			for t, end := range v.ends(topics) {
				if s.mayBeRenewal(sub) {
					end.offset = min(end.offset, v.restorePoint(rs, sub, t, end.shard))
				}
				start.set(end.shard, end.offset)
			}
			txn.Do = append(txn.Do, v.putCursors(id, start)...)
		}
		err := v.commit(txn)
		if conflict, ok := errors.AsType[*logstore.ConflictError](err); !ok {
			return err
		} else if conflict.Condition == 0 {
			return ErrTakenOver
		}
	}
}

// groupUnchanged returns the condition that no member has joined the group and that it was not
// deleted.
func (v *View) groupUnchanged(id groupID) logstore.Condition {
	stamp, _ := v.store.Get(id.key(""))
	return logstore.KeyUnchanged(id.key(""), stamp)
}

// dropIfEmpty removes the keys of a group to which no session subscribes.
func (v *View) dropIfEmpty(id groupID) error {
	for {
		txn := logstore.Txn{If: []logstore.Condition{v.groupUnchanged(id)}, Wait: logstore.Relaxed}
		if v.anyUnder(filterPrefix+string(id)) || !v.anyUnder(id.key("")) {
			return nil
		}
		for part := range v.under(id.key("")) {
			if txn.Do = append(txn.Do, logstore.Remove(id.key(part))); len(txn.Do) == assignMax {
				break
			}
		}
		if err := unlessConflict(v.commit(txn)); err != nil {
			return err
		}
	}
}

// dropEmptyGroups removes the groups that a crash left behind after their last member, and the
// cursors of deleted topics.
func (v *View) dropEmptyGroups() error {
	for from := groupPrefix; ; {
		key, _, _ := v.store.Seek(from)
		rest, ok := strings.CutPrefix(key, groupPrefix)
		if !ok {
			return nil
		}
		end := 1 + int(rest[0]) // the end of the namespace; the filter and the share name follow
		for range 2 {
			end += strings.IndexByte(rest[end:], 0) + 1
		}
		id := groupID(rest[:end])
		if err := errors.Join(v.dropIfEmpty(id), v.dropDeletedChunks(id), v.dropDeletedPassMarks(id)); err != nil {
			return err
		}
		from = id.key(pastText)
	}
}

// join adds a connected member to its group. The caller holds v.mu, as for leave.
func (v *View) join(m member) {
	namespace := m.s.id.namespace()
	id := m.sub.group(namespace)
	g := v.groups[id]
	if g == nil {
		ctx, stop := context.WithCancel(v.ctx)
		g = &group{
			v: v, id: id, name: m.sub.Filter, namespace: namespace, home: m.sub.home, pattern: m.sub.pattern,
			stop: stop, work: make(chan struct{}, 1), searches: map[logstore.Shard]passSearch{},
		}
		g.outdated.Store(true)
		at := place{namespace, g.home}
		v.groups[id], v.groupsByHome[at] = g, append(v.groupsByHome[at], g)
		v.spawn(func() { g.run(ctx) })
	}
	g.members = append(g.members, m)
	g.wake()
}

func (v *View) leave(m member) {
	g := v.groups[m.sub.group(m.s.id.namespace())]
	m.s.waiting = slices.DeleteFunc(m.s.waiting, func(other *group) bool { return other == g })
	if g.members = slices.DeleteFunc(g.members, func(other member) bool { return other == m }); len(g.members) == 0 {
		at := place{g.namespace, g.home}
		v.groupsByHome[at] = slices.DeleteFunc(v.groupsByHome[at], func(other *group) bool { return other == g })
		delete(v.groups, g.id)
		if len(v.groupsByHome[at]) == 0 {
			delete(v.groupsByHome, at)
		}
		if m.s.closed {
			g.departed = m.s.done
		}
		g.stop()
	}
}

func (g *group) connectedMembers() []member {
	g.v.mu.RLock()
	defer g.v.mu.RUnlock()
	return slices.Clone(g.members)
}

func (g *group) wake() {
	select {
	case g.work <- struct{}{}:
	default:
	}
}

func (v *View) wakeGroup(id groupID) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if g := v.groups[id]; g != nil {
		g.wake()
	}
}

// wakeGroups wakes the groups that wait for capacity in this session. The caller holds s.mu.
func (s *Session) wakeGroups() {
	if len(s.waiting) > 0 && !s.paused && (s.hasCapacity() || s.waitsToPass && s.mayPass()) {
		for _, g := range s.waiting {
			g.wake()
		}
		s.waiting, s.waitsToPass = s.waiting[:0], false
	}
}

func (g *group) run(ctx context.Context) {
	defer g.dropSources()
	defer g.leaveTurns()
	for ctx.Err() == nil {
		switch more, deferred, err := g.assign(); {
		case errors.Is(err, logstore.ErrConflict): // another node assigned the messages first, or a member has left
		case errtype.Is[*logstore.UnknownShardError](err):
			g.outdated.Store(true)
		case partition.IsRemote(err):
			g.v.awaitRemote(err, g.work)
		case isDamage(err):
			g.reportDamage(err) // the store has logged it
			g.v.pause(retryPause)
		case err != nil && ctx.Err() == nil:
			g.v.opts.log.Warnf("serving a shared subscription failed; will retry: %v", err)
			g.v.pause(retryPause)
		case !more:
			var poll <-chan time.Time
			g.damaged = 0
			if deferred {
				poll = g.v.opts.After(turnPoll)
			}
			select {
			case <-ctx.Done():
			case <-poll:
			case <-g.work:
			}
		}
	}
}
