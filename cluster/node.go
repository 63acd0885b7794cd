package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// Node is this process's membership in the cluster. It applies the replicated log to the local log.
// Its epoch lasts until it leaves or expires.
type Node struct {
	o          *Options
	p          *Peer
	s          *stream
	replicated *replicatedLog
	store      *logstore.Store
	// bodies is nil with an external NATS.
	bodies *bodyLink

	events  chan event
	changed chan struct{} // signalled when the members may have changed
	over    chan struct{} // closed when this node's epoch has ended
	overErr error         // why the epoch ended

	view        clusterView
	readDelay   readDelay
	erasure     erasure
	isNew       atomic.Bool     // the directory joins for the first time; see confirmed.go
	streamBytes atomic.Int64    // size of the replicated log; set only on the leader
	alarmMin    atomic.Int64    // FreeSpace.Min of the disk that blocks publishers, or 0
	unapplied   atomic.Uint64   // beat.Pending; a heartbeat must not wait for the log's lock
	held        *heldCopy       // the source node's snapshot, kept open until the join
	deadVoters  []natsd.VoterID // found by the last round of removeServers

	tolerates      atomic.Int64 // see watchHealth
	targetReplicas atomic.Int32 // target replica count, set by watchHealth; 0 if unknown
	synced         atomic.Pointer[syncSample]

	ctx   context.Context
	stop  context.CancelFunc
	tasks sync.WaitGroup
}

// Open finds the replicated log, opens the local log in so.Dir, and catches up, copying another
// node's log if necessary. The log then keeps applying new entries. Call Join to become a member.
// Open waits for other nodes until ctx ends.
func (p *Peer) Open(ctx context.Context, so logstore.Options) (*Node, error) {
	ctx, cancel := withCancelOn(ctx, p.b.life)
	defer cancel()
	for {
		n, err := p.open(ctx, so)
		if errors.Is(err, errDamagedMeanwhile) {
			continue
		}
		if behind := (*BehindError)(nil); errors.As(err, &behind) && ctx.Err() == nil {
			// The stream was trimmed after the check, or is damaged.
			p.o.log.Warnf("%v", err)
			p.lost(behind)
			continue
		}
		return n, p.noteReplaced(err)
	}
}

// lost records why the node has stopped following the replicated log. If the cause is corruption, a
// replay would fail again, so the node's next log starts as a copy of another node's.
func (p *Peer) lost(why error) {
	var behind *BehindError
	if errors.As(why, &behind) && behind.Damaged {
		p.mu.Lock()
		p.damaged = true
		p.mu.Unlock()
	}
}

func (p *Peer) open(ctx context.Context, so logstore.Options) (_ *Node, err error) {
	if so.Sync != logstore.SyncAlways {
		return nil, fmt.Errorf("sync.policy is %s, but a cluster requires sync.policy=always: otherwise a power failure could lose confirmed messages", so.Sync)
	}
	n := &Node{o: &p.o, p: p, events: make(chan event, 64), changed: make(chan struct{}, 1), over: make(chan struct{})}
	n.ctx, n.stop = context.WithCancel(context.Background())
	n.view.init(p.o.Node)
	if so.FreeMin <= 0 { // a cluster always has a disk alarm
		so.FreeMin = defaultFreeMin(p.o.Dir)
	}
	if p.b.srv != nil {
		n.erasure.after = max(so.EraseAfter, 0)
	}
	at, err := readPosition(so)
	if vfs.IsNoSpace(err) {
		p.b.fail(err.Error())
	}
	if errtype.Is[*logstore.CorruptError](err) && p.home.Identity != "" {
		// Other nodes can supply a copy.
		at.identity, at.damage, err = p.home.Identity, err, nil
	}
	if err != nil {
		return nil, err
	}
	p.home.recallEpoch(at.roster)
	p.mu.Lock()
	p.self.Last, p.self.Identity, p.self.Ready = at.last, at.identity, !at.unfinished
	p.mu.Unlock()
	if err := retry(ctx, &p.o, "connecting to NATS", p.b.checkPayload); err != nil {
		return nil, err
	}
	if err := retry(ctx, &p.o, "registering the node's name", p.checkNodeName); err != nil {
		return nil, err
	}
	if n.s, err = p.findReplicatedLog(ctx, &at); err != nil {
		return nil, err
	}
	if err := n.checkOrigin(&at); err != nil {
		return nil, err
	}
	if err = n.openBodies(so.FreeMin); err == nil {
		err = n.prepare(ctx, so, at)
	}
	if err != nil {
		n.closeBodies()
		return nil, err
	}
	n.replicated = newReplicatedLog(&p.o, p.b, n.s, n.events)
	n.replicated.live, n.replicated.situation, n.replicated.awaitConfirmed = n.Live, n.situation, n.awaitConfirmed
	if n.bodies != nil {
		n.bodies.attach(n.replicated)
	}
	// Lost writes are replayed from the replicated log.
	so.Sequencer, so.Sync = n.replicated, logstore.SyncOS
	if n.store, err = logstore.Open(so); err != nil {
		n.replicated.out.close()
		n.closeBodies()
		return nil, n.afterFailedOpen(so, err)
	}
	n.tasks.Go(n.heartbeatLoop)
	if n.bodies != nil {
		n.tasks.Go(n.watchBodies)
		n.tasks.Go(func() { n.bodies.sendAll(n.ctx) })
	}
	if err = n.catchUp(ctx); err == nil {
		err = cmp.Or(n.checkDismissal(ctx), n.checkReleases(ctx))
	}
	if err != nil {
		return nil, errors.Join(err, n.Close())
	}
	if n.bodies != nil {
		// Do not stage during catch-up, when bodies are applied many segments later.
		n.bodies.store.stageIn(n.store)
	}
	return n, nil
}

// applied returns the last sequence of the stream that the log has fully applied.
func (r *replicatedLog) applied(s *logstore.Store) uint64 {
	last := r.last.Load()
	if applied, pending := s.Following(); pending > 0 {
		seq, _ := r.s.split(applied)
		return max(seq, 1) - 1
	}
	return last
}

func (r *replicatedLog) whyLost() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lost
}

// Store returns the log. The Node closes it.
func (n *Node) Store() *logstore.Store { return n.store }

// Join makes the node a member with a new epoch, which it returns. m says how clients reach it.
func (n *Node) Join(ctx context.Context, m Member) (epoch uint64, err error) {
	m.Name, m.Server, m.ID = n.o.Node, n.p.b.name, cmp.Or(m.ID, n.formerID())
	m = m.withFormat()
	m.Serves[revisionEntry] = strconv.Itoa(n.store.Revision())
	m.Serves[settingsEntry] = encodeSettings(n.o.Settings)
	description, err := json.Marshal(m)
	if err != nil {
		return 0, fmt.Errorf("encoding the node's description: %w", err)
	}
	var w roster.Writer
	if raw, ok := n.store.Get(roster.WriterPrefix + n.o.Node); ok {
		if w, err = roster.ParseWriter(raw); err != nil {
			return 0, err
		}
	}
	n.awaitClock(ctx)
	if err := n.listen(); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	n.tasks.Go(func() {
		stop := context.AfterFunc(n.p.b.life, func() { n.replicated.lose(context.Cause(n.p.b.life)) })
		defer stop()
		n.watch()
		cancel(n.overErr) // otherwise Join would wait forever
	})
	reported := time.AfterFunc(progressLogEvery, func() { n.o.log.Warnf("still joining: %s", n.whyNotJoined()) })
	defer reported.Stop()
	if epoch, err = n.replicated.join(ctx, w.Epoch, description); err != nil {
		return 0, fmt.Errorf("joining the cluster: %w", err)
	}
	if err := n.awaitEpoch(ctx, epoch); err != nil {
		return 0, err
	}
	if err := n.startMembership(epoch); err != nil {
		return 0, err
	}
	n.tasks.Go(n.watchHealth)
	if n.held != nil {
		n.held.close()
		n.held = nil
	}
	n.isNew.Store(len(n.o.External) == 0 && !n.p.home.hasJoined(n.o, n.s.identity))
	if err := n.answerPositions(epoch); err != nil {
		return 0, err
	}
	if n.isNew.Load() {
		if err := n.awaitIntroduction(ctx); err != nil {
			return 0, err
		}
	}
	n.o.log.Infof("joined the cluster '%s' in epoch %d", n.o.Name, epoch)
	if err := n.p.noteJoined(n); err != nil {
		n.o.Errorf("cannot record the join in the data directory; will retry at the next start: %v", err)
	}
	for _, w := range differingSettings(n.Members()) {
		n.o.Errorf("%s", w)
	}
	return epoch, nil
}

// awaitEpoch waits until the local log has applied this node's join.
func (n *Node) awaitEpoch(ctx context.Context, epoch uint64) error {
	w := n.store.Watch(roster.MemberPrefix + n.o.Node)
	defer w.Stop()
	for {
		e, err := w.Next(ctx)
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		var m Member
		if e.Key == roster.MemberPrefix+n.o.Node && json.Unmarshal(e.Value, &m) == nil && m.Epoch >= epoch {
			return nil
		}
	}
}

// Over returns a channel that is closed when the node has stopped unexpectedly. Err returns the
// reason. The node's actions have no effect from then on. The caller must drop its connections, and
// may restart with Peer.Open.
func (n *Node) Over() <-chan struct{} { return n.over }

// Err returns why Over is closed: ErrGone, a *BehindError, a *VersionError, a *FaultError,
// a *logstore.CorruptError, or an error that says that the replicated log was replaced.
func (n *Node) Err() error { return n.overErr }

// Changed returns a channel that is signalled when the members or the leader may have changed.
func (n *Node) Changed() <-chan struct{} { return n.changed }

// Leave ends the node's epoch cleanly. It returns when the replicated log has recorded that, or
// when ctx ends.
func (n *Node) Leave(ctx context.Context) error {
	epoch := n.view.epoch()
	if epoch == 0 || n.store.Available() != nil {
		return nil
	}
	if n.p.b.hung.Load() { // its last heartbeat has informed the other nodes
		return nil
	}
	if err := n.replicated.out.control(roster.KindLeave, n.o.Node, epoch); err != nil {
		return err
	}
	select {
	case <-n.over:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Close stops replication and closes the log.
func (n *Node) Close() error {
	n.p.mu.Lock()
	n.p.member = nil
	n.p.mu.Unlock()
	n.stop()
	n.replicated.out.end(logstore.ErrClosed)
	abort := time.AfterFunc(logFullAfter, n.abortLog)
	n.tasks.Wait()
	abort.Stop()
	err := n.store.Close()
	n.replicated.out.close()
	n.closeBodies()
	if epoch := n.replicated.wanted(); epoch != 0 {
		n.p.lastEpoch.Store(epoch)
	}
	return err
}

// watch ends the node when its epoch expires or it can no longer follow the replicated log.
func (n *Node) watch() {
	for {
		select {
		case <-n.ctx.Done():
			return
		case e := <-n.events:
			var err error
			switch e {
			case eventGone:
				err = ErrGone
			case eventLost:
				err = n.replicated.whyLost()
				n.p.lost(err)
			}
			n.overErr = err
			n.replicated.out.end(&logstore.UnavailableError{Err: err})
			n.store.GiveUp(err)
			close(n.over)
			return
		}
	}
}

func (n *Node) notifyChanged() { wake(n.changed) }

// Dead reports whether a node's epoch has ended. It reads the log directly, so it is correct for
// any epoch found in the log, even during membership changes.
func (n *Node) Dead(node string, epoch uint64) bool {
	raw, ok := n.store.Get(roster.WriterPrefix + node)
	if !ok {
		return true // the node wrote in standalone mode, before the cluster existed
	}
	w, err := roster.ParseWriter(raw)
	return err == nil && (epoch < w.Epoch || epoch == w.Epoch && !w.Live)
}
