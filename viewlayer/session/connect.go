package session

import (
	"bytes"
	"cmp"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/keywatch"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// Forever is the expiry interval of a session that never expires.
const Forever = math.MaxUint32

// Request is what a client asks for when it connects.
type Request struct {
	Namespace, ClientID string
	CleanStart          bool
	Expiry              uint32        // seconds that the session outlives the connection
	Will                *message.MQTT // nil: none
	WillDelay           uint32        // seconds
	// SendMax is the client's receive maximum, and ReceiveMax is the broker's. 0 means no limit.
	SendMax, ReceiveMax int
	Sink                Sink
	Principal           *access.Principal // nil grants all permissions
	// UploadPatience is the longest wait of a publish for the upload to a direct topic. 0: no limit.
	UploadPatience time.Duration
	// KeepsBacklog is for clients inside the broker. If a subscription loses its permission, the
	// connection ends but the subscription stays. Any principal may resume the session, with its own
	// permissions.
	KeepsBacklog bool
	// IsBridge means that the client is another broker. Its connection ends when it loses a
	// subscription, because it would otherwise never subscribe again.
	IsBridge bool
}

// Connect attaches a connection to its session, and reports whether the session already existed. It
// ends any other connection with the same client identifier. Deliveries start with Session.Resume.
func (v *View) Connect(r Request) (s *Session, present bool, err error) {
	if r.ClientID == "" || len(r.ClientID) > ClientIDMax {
		return nil, false, ErrClientID
	}
	s = v.newSession(&r)
	will, err := s.willOp(r.Will)
	if err != nil {
		return nil, false, err
	}
	if err := v.store.Available(); err != nil {
		return nil, false, err
	}
	if err := s.checkSessions(); err != nil {
		return nil, false, err
	}
	// Check before ending the old connection. claim repeats the check on the session that it replaces.
	if old, err := v.stored(s.id); err == nil {
		if _, err := s.allowTakeover(old); err != nil {
			return nil, false, err
		}
	}
	v.enter(s)
	for err = logstore.ErrConflict; errors.Is(err, logstore.ErrConflict); {
		present, err = s.claim(r.CleanStart, will)
	}
	if err == nil {
		err = s.load(present)
	}
	if err == nil {
		err = s.awaitResumed()
	}
	if err == nil {
		s.stopWatch = s.principal.Watch(s.rightsChanged)
		err = s.applyRights(false) // a bridge is about to subscribe
	}
	if err != nil {
		s.Close(r.Expiry, false) // the claim may have taken effect
		return nil, false, err
	}
	s.checkOwner()
	return s, present, nil
}

func (v *View) newSession(r *Request) *Session {
	s := &Session{
		v: v, id: sessionID(scoped(r.Namespace, r.ClientID)), sink: r.Sink,
		header: header{
			stamp: v.opts.NewID(), owner: v.process, expiry: r.Expiry,
			hasWill: r.Will != nil, willDelay: r.WillDelay,
		},
		persistent: r.Expiry > 0, publisher: publisherOf(r.ClientID),
		window:     min(cmp.Or(r.SendMax, math.MaxUint16), v.opts.Limits.InFlight),
		receiveMax: cmp.Or(r.ReceiveMax, math.MaxUint16),
		done:       make(chan struct{}), paused: true,

		subscriptions: map[string]*subscription{}, homes: map[string]int{},
		cursors: map[logstore.Shard]*cursor{},
	}
	s.producer.Patience, s.keepsBacklog, s.isBridge = r.UploadPatience, r.KeepsBacklog, r.IsBridge
	if s.principal = r.Principal; s.principal == nil {
		s.principal = access.Unrestricted("", r.Namespace)
	}
	s.owned = logstore.KeyIs(s.id.key(""), encode(&s.header))
	return s
}

// publisherOf returns the marker that identifies a client's own messages.
func publisherOf(client string) uint64 { return xxhash.Sum64String(client) | 1 }

// willOp returns the operation that replaces the previous connection's will.
func (s *Session) willOp(will *message.MQTT) (logstore.Op, error) {
	if will == nil {
		return logstore.Remove(s.id.key(willPart)), nil
	}
	if err := checkMessage(will); err != nil {
		return logstore.Op{}, err
	}
	if err := s.allowWill(will); err != nil {
		return logstore.Op{}, err
	}
	b, err := pack(new(message.Converter), will, 0, 0)
	if err == nil && len(b.Bytes()) > usualWillBytes {
		err = s.v.store.Memory().AdmitState(len(b.Bytes()))
	}
	return logstore.Put(s.id.key(willPart), b.Bytes()), err
}

// enter makes s this node's only session with its identifier.
func (v *View) enter(s *Session) {
	for {
		v.mu.Lock()
		old := v.online[s.id]
		if old == nil {
			v.online[s.id] = s
			v.mu.Unlock()
			return
		}
		v.mu.Unlock()
		old.sink.Disconnect(ErrTakenOver)
		<-old.done
	}
}

// claim makes the connection the owner of the stored session. It returns logstore.ErrConflict if it
// must be called again, including after a preparatory step.
func (s *Session) claim(cleanStart bool, will logstore.Op) (present bool, err error) {
	v := s.v
	old, err := v.stored(s.id)
	if err == nil {
		var discard bool
		discard, err = s.allowTakeover(old)
		cleanStart = cleanStart || discard
	}
	s.startedClean = s.startedClean || cleanStart // an earlier call may have discarded the session
	switch {
	case err != nil:
		return false, err
	case old == nil:
	case old.owner != "":
		return false, cmp.Or(v.evict(old), logstore.ErrConflict)
	case old.isAwaited(v.now()) && (cleanStart || old.after(old.expiry) <= v.now()):
		old.hasWill = false // the client has reconnected within the will delay
		return false, cmp.Or(v.advance(old, true), logstore.ErrConflict)
	case cleanStart || old.due <= v.now() || old.due == old.left:
		return false, cmp.Or(v.advanceForReturn(old, cleanStart), logstore.ErrConflict)
	}
	txn := logstore.Txn{
		If:   []logstore.Condition{logstore.KeyAbsent(s.id.key(""))},
		Do:   []logstore.Op{will, logstore.Put(s.id.key(""), encode(&s.header)), logstore.Put(s.id.ownerKey(v.process), nil)},
		Wait: s.durability(),
	}
	if s.header.hasWill {
		txn.Wait = logstore.Durable
	}
	present = old != nil && (old.restore != restoredAsAbsent || s.keepsBacklog)
	if old != nil {
		txn.If[0], txn.Do = old.unchanged(), append(txn.Do, logstore.Remove(s.id.dueKey(old.due)))
		txn.Do = append(txn.Do, old.unfold()...)
		txn.Do = append(txn.Do, s.resumeRestored(old, present)...)
	}
	if s.mayRenew(old) {
		s.renewsUntil = v.now() + renewalWindow.Milliseconds()
	} else {
		txn.Do = append(txn.Do, s.endRenewals()...)
	}
	txn.Do = append(txn.Do, s.identityOp()) // must follow unfold, which restores the previous identity
	return present, v.commit(txn)
}

const (
	handoverPolls = 200
	handoverPause = 10 * time.Millisecond
)

// evict takes over a session from another process. A live owner is asked first, because only the
// owner knows the latest acknowledgements, and whether the client has withdrawn its will.
func (v *View) evict(old *stored) error {
	if old.owner != v.process && !v.isDead(old.owner) {
		err := v.commit(logstore.Txn{
			If: []logstore.Condition{old.unchanged()}, Wait: logstore.Relaxed,
			Do: []logstore.Op{logstore.Put(old.id.ownerKey(old.owner), []byte{1})},
		})
		if err != nil {
			return err
		}
		for i := 0; i < handoverPolls && v.pause(handoverPause); i++ {
			if raw, _ := v.store.Get(old.id.key("")); !bytes.Equal(raw, old.raw) {
				return nil
			}
		}
	}
	return v.suspend(old)
}

// followTakeovers disconnects the clients whose sessions another node has requested or taken over.
func (v *View) followTakeovers() {
	prefix := sessionID("").ownerKey(v.process)
	checkAll := func() {
		for _, s := range v.sessions() {
			s.checkOwner()
		}
	}
	keywatch.Follow(v.ctx, v.store, prefix, checkAll, func(e logstore.Event) {
		v.mu.RLock()
		s := v.online[sessionID(e.Key[len(prefix):])]
		v.mu.RUnlock()
		if s != nil {
			s.checkOwner()
		}
	})
}

func (s *Session) checkOwner() {
	s.mu.Lock()
	defer s.mu.Unlock()
	request, owned := s.v.store.Get(s.id.ownerKey(s.v.process))
	if s.loaded && !s.closed && (!owned || len(request) > 0) {
		s.sink.Disconnect(ErrTakenOver)
	}
}

// Close detaches the connection from the session, which then lasts for expiry seconds. will says
// whether to publish the will. If the write to the log fails, the view retries it.
func (s *Session) Close(expiry uint32, will bool) {
	if s.stopWatch != nil {
		s.stopWatch()
	}
	v, h := s.v, s.header
	h.expiry, h.hasWill = expiry, h.hasWill && will
	s.changing.Lock()
	s.saving.Lock()
	s.mu.Lock()
	s.saveAll = true
	s.departure.plan(s, h)
	s.closed, s.paused = true, true
	s.mu.Unlock()
	s.saving.Unlock()
	s.forgetSubscriptions()
	s.changing.Unlock()
	s.finish()
	v.mu.Lock()
	delete(v.online, s.id)
	v.mu.Unlock()
	close(s.done)
}

// departure is the transaction that records a disconnection.
type departure struct {
	ops []logstore.Op
	// mayGainKeys is set once a group may assign claims to the session, or a failed commit may still
	// take effect.
	mayGainKeys atomic.Bool
}

// deletionOpsMax keeps a deletion well within the limits of a transaction.
const deletionOpsMax = 256

// plan suspends the session. It deletes a clean session at once, unless a will is due or the
// session's keys may still change. The caller holds s.mu.
func (d *departure) plan(s *Session, h header) {
	if !s.persistent && h.expiry == 0 && s.startedClean && s.loaded && !h.hasWill && !d.mayGainKeys.Load() {
		if ops, _ := s.v.cleanupOps(&stored{id: s.id}, true); len(ops) <= deletionOpsMax {
			d.ops = append(ops, logstore.Remove(s.id.ownerKey(h.owner)))
			return
		}
	}
	d.ops = append(s.v.suspendOps(s.id, h), s.snapshot()...)
}

// finish writes the disconnection to the log.
func (s *Session) finish() {
	v := s.v
	txn := logstore.Txn{Do: s.departure.ops, Wait: logstore.Relaxed}
	if !s.persistent && !s.header.hasWill {
		txn.Wait = logstore.Lazy
	}
	switch err := s.commit(txn); {
	case err == nil:
		_ = v.advanceIfDue(s.id) // Sweep retries this, and reports a persistent error
	case errtype.Is[*logstore.LimitError](err) && len(s.departure.ops) > suspendOpCount:
		v.opts.log.Warnf("the delivery state of client %q is too large to save: %v", s.id.client(), err)
		s.departure.ops = s.departure.ops[:suspendOpCount]
		s.finish()
	case !errors.Is(err, ErrTakenOver):
		v.mu.Lock()
		v.unclosed = append(v.unclosed, s)
		v.mu.Unlock()
	}
}
