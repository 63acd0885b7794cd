package session

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
)

// A session goes offline in two transactions. The first (suspend) removes its owner, so that its
// keys stop changing, and makes it due immediately. The second (advance) does the work that is due,
// and is repeated when the will delay and the session expiry interval have passed. Any node can run
// either, because each is conditional on the header that it read. Most clean sessions need only one
// transaction (departure.plan).

// never is the due time of a session that has nothing left to wait for.
const never = math.MaxInt64

// header is the main key of a stored session.
type header struct {
	stamp             string // differs for each connection
	owner             string // the process that has the connection; empty: offline
	expiry, willDelay uint32 // seconds
	hasWill           bool
	left, due         int64 // Unix ms: when the client left, and when advance has work
	folded            []foldedKey
	lost              ending // set if the connection had a will and its process has died
	restore           restoreMark
}

func (h *header) fields(c *codec) {
	text(c, &h.stamp)
	text(c, &h.owner)
	number(c, &h.expiry)
	number(c, &h.willDelay)
	flag(c, &h.hasWill)
	number(c, &h.left)
	number(c, &h.due)
	if !c.reading || len(c.b) > 0 { // older headers end here
		list(c, &h.folded, func(c *codec, k *foldedKey) { k.fields(c) })
	}
	if !c.reading && (h.lost != ending{} || h.restore != notRestored) || c.reading && len(c.b) > 0 {
		h.lost.fields(c)
	}
	if !c.reading && h.restore != notRestored || c.reading && len(c.b) > 0 {
		number(c, &h.restore)
	}
}

func (h *header) after(seconds uint32) int64 {
	if seconds == Forever {
		return never
	}
	return h.left + 1000*int64(seconds)
}

// stored is a header as it was read from the store.
type stored struct {
	header
	id  sessionID
	raw []byte
}

func (s *stored) unchanged() logstore.Condition { return logstore.KeyIs(s.id.key(""), s.raw) }

// stored returns a session's header, or nil if there is no such session.
func (v *View) stored(id sessionID) (*stored, error) {
	raw, ok := v.store.Get(id.key(""))
	if !ok {
		return nil, nil
	}
	s := &stored{id: id, raw: raw}
	if err := decode(raw, &s.header); err != nil {
		return nil, fmt.Errorf("the session of client %q: %w", id.client(), err)
	}
	return s, nil
}

const suspendOpCount = 3

func (v *View) suspendOps(id sessionID, h header) []logstore.Op {
	owner, now := h.owner, v.now()
	h.owner, h.left, h.due = "", now, now
	ops := [suspendOpCount]logstore.Op{
		logstore.Remove(id.ownerKey(owner)), logstore.Put(id.key(""), encode(&h)), logstore.Put(id.dueKey(now), nil),
	}
	return ops[:]
}

// suspend records the loss of a connection on behalf of its owner.
func (v *View) suspend(s *stored) error {
	h := s.header
	if h.hasWill && v.isDead(h.owner) {
		h.lost = v.endingOf(h.owner)
	}
	return v.commit(logstore.Txn{
		If: []logstore.Condition{s.unchanged()}, Do: v.suspendOps(s.id, h), Wait: logstore.Relaxed,
	})
}

func (v *View) advanceIfDue(id sessionID) error {
	s, err := v.stored(id)
	if s == nil || s.owner != "" || s.due > v.now() {
		return err
	}
	return unlessConflict(v.advance(s, false))
}

// unlessConflict ignores a conflict, which means that another writer has done the work.
func unlessConflict(err error) error {
	if errors.Is(err, logstore.ErrConflict) {
		return nil
	}
	return err
}

// advance returns an offline session's claims, publishes its will if that is due, and deletes the
// session if it has expired or discard is set.
func (v *View) advance(s *stored, discard bool) error {
	h, now := s.header, max(v.now(), s.left) // another node's clock may be ahead
	isAwaited := h.isAwaited(now)
	end := discard || !isAwaited && h.after(h.expiry) <= now
	willDue := h.hasWill && (end || !isAwaited && h.after(h.willDelay) <= now)
	h.hasWill, h.due = h.hasWill && !willDue, h.after(h.expiry)

	ops, groups := v.cleanupOps(s, end)
	ops = append(ops, logstore.Remove(s.id.dueKey(s.due)))
	if h.hasWill {
		h.due = min(h.due, h.after(h.willDelay))
	} else {
		ops = append(ops, logstore.Remove(s.id.key(willPart)))
	}
	if isAwaited {
		h.due = max(h.due, h.after(restoreGrace))
	}
	if !end {
		ops = append(ops, v.fold(s.id, &h)...)
		ops = append(ops, logstore.Put(s.id.key(""), encode(&h)), logstore.Put(s.id.dueKey(h.due), nil))
	}
	txn := logstore.Txn{If: []logstore.Condition{s.unchanged()}, Do: ops, Wait: logstore.Relaxed}
	if discard {
		txn.Wait = logstore.Durable // the client is about to get a response
	} else if h.expiry == 0 && !willDue {
		txn.Wait = logstore.Lazy // after a crash the session ends anyway
	}
	var err error
	if willDue {
		if err = v.commitWithWill(s, txn); isDiskFull(err) {
			err = cmp.Or(v.releaseClaims(s), err)
		}
	} else {
		err = v.commit(txn)
	}
	for id := range groups {
		v.wakeGroup(id)
		if err == nil {
			err = v.dropIfEmpty(id)
		}
	}
	return err
}

// cleanupOps returns the operations that requeue a session's claims to their groups and, if end is
// set, remove all its keys. It also returns the affected groups.
func (v *View) cleanupOps(s *stored, end bool) (ops []logstore.Op, groups map[groupID]bool) {
	id, groups := s.id, map[groupID]bool{}
	for claim := range v.under(id.key(claimPart)) {
		g := groupID(claim[locationBytes:])
		groups[g] = true
		ops = append(ops, logstore.Remove(id.key(claimPart+claim)),
			logstore.Put(g.key(requeuedPart+claim[:locationBytes]), nil))
	}
	if !end {
		return ops, groups
	}
	for _, part := range v.parts(s) {
		ops = append(ops, logstore.Remove(id.key(part)))
		if name, ok := strings.CutPrefix(part, filterPart); ok {
			f, _ := parseFilter(name) // it was checked before it was stored
			ops = append(ops, logstore.Remove(id.filterKey(f)))
			if f.share != "" {
				groups[f.group(id.namespace())] = true
			}
		}
	}
	return ops, groups
}
