package session

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/polylog-broker/polylog/logstore"
)

// group is a shared subscription that has members connected to this node. Its goroutine deals out
// messages to them (deal.go). The group itself is keys, and lasts while any session subscribes.
type group struct {
	connected       positions // where each shard ended when this node began to serve the group
	v               *View
	id              groupID
	name            string // "$share/<share>/<pattern>"
	namespace, home string
	pattern         string
	filter          trie[struct{}]
	stop            context.CancelFunc
	work            chan struct{}
	outdated        atomic.Bool // the filter may reach other topics by now

	members []member // View.mu guards it

	// These belong to the goroutine.
	sources    []source
	starts     positions // where the group begins in the sources that only rules add
	unwatch    []func()
	turn, lane int  // the member and the source that are next
	live       bool // the members have had room ever since the group was at the end of its sources
	losses     lossLog
}

type member struct {
	s   *Session
	sub *subscription
}

// enrol stores a shared subscription. The first one creates the group at the end of its shards.
func (s *Session) enrol(sub *subscription) error {
	v, id := s.v, sub.group(s.id.namespace())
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
			for _, end := range v.ends(topics) {
				start.set(end.shard, end.offset)
			}
			txn.Do = append(txn.Do, logstore.Put(id.key(progressPart), encode(&start)))
		}
		err := v.commit(txn)
		if conflict, ok := errors.AsType[*logstore.ConflictError](err); !ok {
			return err
		} else if conflict.Condition == 0 {
			return ErrTakenOver
		}
	}
}

// groupUnchanged is the condition that nobody joins or drops a group from now on.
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
			if txn.Do = append(txn.Do, logstore.Remove(id.key(part))); len(txn.Do) == dealMax {
				break
			}
		}
		if err := unlessConflict(v.commit(txn)); err != nil {
			return err
		}
	}
}

// dropEmptyGroups removes the groups that a crash left behind after their last member.
func (v *View) dropEmptyGroups() error {
	for from := groupPrefix; ; {
		key, _, _ := v.store.Seek(from)
		rest, ok := strings.CutPrefix(key, groupPrefix)
		if !ok {
			return nil
		}
		end := 1 + int(rest[0]) // behind the namespace; the filter and the share name follow
		for range 2 {
			end += strings.IndexByte(rest[end:], 0) + 1
		}
		id := groupID(rest[:end])
		if err := v.dropIfEmpty(id); err != nil {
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
			stop: stop, work: make(chan struct{}, 1),
		}
		g.filter.node(m.sub.pattern).value = &struct{}{}
		g.outdated.Store(true)
		v.groups[id] = g
		v.spawn(func() { g.run(ctx) })
	}
	g.members = append(g.members, m)
	g.wake()
}

func (v *View) leave(m member) {
	g := v.groups[m.sub.group(m.s.id.namespace())]
	m.s.waiting = slices.DeleteFunc(m.s.waiting, func(other *group) bool { return other == g })
	if g.members = slices.DeleteFunc(g.members, func(other member) bool { return other == m }); len(g.members) == 0 {
		delete(v.groups, g.id)
		g.stop()
	}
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

// wakeGroups tells the groups that wait for room in this session. The caller holds s.mu.
func (s *Session) wakeGroups() {
	if len(s.waiting) > 0 && !s.paused && s.hasRoom() {
		for _, g := range s.waiting {
			g.wake()
		}
		s.waiting = s.waiting[:0]
	}
}

func (g *group) run(ctx context.Context) {
	defer g.dropSources()
	for ctx.Err() == nil {
		switch more, err := g.deal(); {
		case errors.Is(err, logstore.ErrConflict): // another node was faster, or a member has left
		case is[*logstore.UnknownShardError](err):
			g.outdated.Store(true)
		case err != nil && ctx.Err() == nil:
			g.v.opts.log.Warnf("serving a shared subscription failed and is tried again: %v", err)
			g.v.pause(retryPause)
		case !more:
			select {
			case <-ctx.Done():
			case <-g.work:
			}
		}
	}
}

// findSources looks up the shards that the group reads, and asks to be told of their growth.
func (g *group) findSources() error {
	g.outdated.Store(false)
	sources, starts, err := g.v.sourcesOf(g.namespace, g.pattern)
	if err != nil {
		g.outdated.Store(true)
		return err
	}
	g.dropSources()
	g.sources, g.starts = sources, starts
	for i, src := range sources {
		end, _ := g.v.end(src.shard)
		sources[i].since = g.connectedAt(location{src.shard, end})
		g.unwatch = append(g.unwatch, g.v.store.NotifyGrowth(src.shard, g.work))
	}
	return nil
}

// sourcesOf returns the shards that a pattern reads, and where it begins in those that only rules add.
func (v *View) sourcesOf(namespace, pattern string) (sources []source, starts positions, err error) {
	rs, err := v.rules()
	if err != nil {
		return nil, nil, err
	}
	f := filter{pattern: pattern}
	topics, err := v.reached(namespace, rs.homes(f))
	for t, end := range v.ends(topics) {
		sources = append(sources, source{shard: end.shard, topic: t.Name, of: t})
		if start := rs.starts[end.shard]; start > 0 && !reaches(f.home(), t) {
			starts.set(end.shard, start)
		}
	}
	return sources, starts, err
}

func (g *group) dropSources() {
	for _, cancel := range g.unwatch {
		cancel()
	}
	g.sources, g.unwatch, g.starts = nil, nil, nil
}
