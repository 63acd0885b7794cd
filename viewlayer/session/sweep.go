package session

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

const (
	maintainEvery    = time.Second
	sweepEvery       = 200 * time.Millisecond
	sweepGroupsEvery = time.Minute
	sweepMax         = 4096 // sessions in one round
	workersMax       = 64   // concurrent transactions; in a cluster each takes a round trip
)

// maintain does this node's periodic work until the view is closed.
func (v *View) maintain() {
	for v.pause(maintainEvery) {
		v.pages.age()
		v.closeDeletedFeeds()
		v.dropUnusedFeeds()
		v.forgetDeletedHorizons()
		v.forgetUnusedIndexes()
		if err := v.store.Available(); err != nil {
			// A node without a majority gets no messages, so its clients should try another one.
			for _, s := range v.sessions() {
				s.sink.Disconnect(err)
			}
			continue
		}
		v.saveReadPositions()
		v.mu.Lock()
		unsaved, unclosed := slices.Collect(maps.Keys(v.unsaved)), v.unclosed
		v.unsaved, v.unclosed = sessionSet{}, nil
		for _, g := range v.groups {
			g.wake() // pick up messages that members on other nodes have requeued
		}
		v.mu.Unlock()
		v.inParallel(len(unclosed), func(i int) { unclosed[i].finish() })
		v.inParallel(len(unsaved), func(i int) { unsaved[i].saveChanges() })
	}
}

func (v *View) inParallel(n int, do func(i int)) {
	logstore.InParallel(v.opts.Go, workersMax, n, do)
}

func (v *View) tryInParallel(n int, do func(i int) error) error {
	return logstore.TryInParallel(v.opts.Go, workersMax, n, do)
}

// Sweep takes the sessions of dead processes offline, publishes the wills that are due and deletes
// expired sessions and retained messages. It also stores this node's rules. It returns when to
// call it again. Several nodes may sweep at once.
func (v *View) Sweep() (next time.Duration, err error) {
	ids := append(v.orphans(), v.dueSessions()...)
	err = v.tryInParallel(len(ids), func(i int) error { return v.sweepSession(ids[i]) })
	err = cmp.Or(err, v.storeRules(), v.sweepRetained())
	if now := v.now(); now-v.groupsSwept.Load() >= sweepGroupsEvery.Milliseconds() {
		v.groupsSwept.Store(now)
		err = cmp.Or(err, v.dropEmptyGroups())
	}
	if len(ids) >= sweepMax && err == nil {
		return 0, err
	}
	return sweepEvery, err
}

func (v *View) sweepSession(id sessionID) error {
	s, err := v.stored(id)
	if s != nil && s.owner != "" && v.isDead(s.owner) {
		err = unlessConflict(v.suspend(s))
	}
	if err != nil {
		return err
	}
	return v.advanceIfDue(id)
}

// isDead reports whether the process that a header names as its owner has ended.
func (v *View) isDead(process string) bool {
	node, epoch := parseProcess(process)
	return process != v.process && (v.opts.Dead == nil || epoch == 0 || v.opts.Dead(node, epoch))
}

func parseProcess(process string) (node string, epoch uint64) {
	_, rest, _ := strings.Cut(process, " ")
	digits, node, _ := strings.Cut(rest, " ")
	epoch, _ = strconv.ParseUint(digits, 10, 64)
	return node, epoch
}

// orphans returns sessions that dead processes own.
func (v *View) orphans() (ids []sessionID) {
	for from := ownerPrefix; len(ids) < sweepMax; {
		key, _, _ := v.store.Seek(from)
		rest, ok := strings.CutPrefix(key, ownerPrefix)
		if !ok {
			break
		}
		if process, id, _ := strings.Cut(rest, "\x00"); v.isDead(process) {
			ids, from = append(ids, sessionID(id)), key+"\x00"
		} else {
			from = ownerPrefix + process + "\x01"
		}
	}
	return ids
}

func (v *View) dueSessions() (ids []sessionID) {
	now := v.now()
	for rest := range v.under(duePrefix) {
		if parseSortable(rest) > now || len(ids) == sweepMax {
			break
		}
		ids = append(ids, sessionID(rest[numberBytes:]))
	}
	return ids
}
