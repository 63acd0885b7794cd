package sidebyside

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

const (
	// lookEvery is the minimum interval between polls. A large vhost is polled less often.
	lookEvery = 500 * time.Millisecond
	// takeoverPause gives the previous importer's consumers time to end, because they could outlast
	// its lock.
	takeoverPause = time.Second
	// blindMax is how long polls may fail before the locks are released for another importer.
	blindMax = 30 * time.Second
	// graceTime is how long a closing session may take to store the messages that its pumps hold, and
	// to record its last changes.
	graceTime = 10 * time.Second
)

// session is the period during which this importer holds a vhost's locks on both brokers. It ends
// when any connection fails, so no pump outlives the lock on its connection.
type session struct {
	*vhost
	began time.Time
	ctx   context.Context // is cancelled when the session ends
	grace context.Context // is cancelled graceTime later
	// locked is cancelled with grace, or as soon as a lock is lost and another importer may take over.
	locked context.Context
	locks  [2]*amqpclient.Channel
	hurry  chan struct{} // requests an immediate poll
	pumps  sync.WaitGroup
	gates  [2]gate
	// impersonates is fixed for the session, because RabbitMQ reads a user's tags at login.
	impersonates bool
	lockNames    [2]string // see freeLock

	// These fields belong to the polling goroutine.
	counter          counter
	planner          planner
	refusals         map[item]refusal
	unbound          []change      // the bindings that two consecutive polls have not copied
	listed           time.Time     // when the source was last listed
	listing          time.Duration // how long that took
	warnedOfCapacity time.Time
	thisLook         chan struct{} // closed when a complete poll has succeeded

	stability        stability
	leaders          map[string]leaderCheck // by quorum queue
	warnedOfReplicas time.Time

	// vhost.mu guards these fields.
	views       [2]*view      // the results of the last complete poll
	nextLook    chan struct{} // becomes the current poll's channel when the next poll starts
	proxyQueues [2]map[string]*queue
	strangers   map[string]bool // reply addresses that a poll has shown not to be queues
	addresses   map[string]bool // reply addresses whose bindings were already checked
	pumping     int
	consumed    map[string]bool // the source's queues with consumers, according to its API; nil if unknown
	idleLook    time.Duration   // the longest interval between two counts of a queue, as of the last poll
	// liveConsumers counts the applications' consumers on the source's running nodes, if known.
	liveConsumers map[string]int64
}

// lockedError means that another importer is active.
type lockedError struct{ on where }

func (e lockedError) Error() string {
	return fmt.Sprintf("another importer has locked the vhost %v; stop it first", e.on)
}

// join runs one session. If isDone is not nil, it is called after each poll and can end the
// session.
func (v *vhost) join(ctx context.Context, isDone func(*session) (bool, error)) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	grace, abort := tick.WithGrace(context.WithoutCancel(ctx), ctx, graceTime)
	defer abort()
	locked, loseLock := context.WithCancel(grace)
	defer loseLock()
	s := &session{
		vhost: v, began: time.Now(), ctx: ctx, grace: grace, locked: locked, hurry: make(chan struct{}, 1), nextLook: make(chan struct{}),
		proxyQueues: [2]map[string]*queue{{}, {}}, strangers: map[string]bool{}, consumed: map[string]bool{},
		impersonates: v.Impersonates.Load(),
		addresses:    map[string]bool{}, gates: [2]gate{{turn: make(chan struct{}, 1)}, {turn: make(chan struct{}, 1)}},
	}
	for _, w := range []where{there, here} {
		var err error
		if s.lockNames[w], err = v.sides[w].freeLock(ctx); err != nil {
			return err
		}
	}
	if err := s.loadAgreed(ctx); err != nil {
		return err
	}
	for _, w := range []where{there, here} { // every importer takes the locks in this order
		unlock, err := s.lock(w, func(cause error) { end(cause); loseLock() })
		if err != nil {
			return err
		}
		defer unlock()
	}
	for _, w := range bothSides { // these channels keep the declaring connections open
		conn, err := v.declaring[w].Open(ctx, v.name)
		if err != nil {
			return fmt.Errorf("connecting %v: %w", w, err)
		}
		defer watch(grace, conn, w, end)()
		if w == there {
			s.counter.conn = conn
		}
	}
	defer s.counter.close()
	var reporting sync.WaitGroup
	defer reporting.Wait()
	defer s.awaitPumps()
	defer end(nil)
	if tick.Sleep(ctx, takeoverPause) != nil {
		return context.Cause(ctx)
	}
	if err := s.loadAgreed(ctx); err != nil {
		return err
	}
	if s.planner.agreed.isNew {
		mark := &importapi.Exchange{Name: markName, Type: "fanout", Durable: true}
		if err := s.create(ctx, change{on: there, object: object{exchange: mark}}); err != nil {
			return fmt.Errorf("declaring %s %v: %w", markName, there, err)
		}
	}
	if err := s.stopLinks(ctx); err != nil {
		return err
	}
	sourceID := s.planner.agreed.source
	if sourceID == Unidentified {
		sourceID = "" // in a report, this matches any ID
	}
	reporting.Go(func() { s.report(sourceID) })
	reporting.Go(s.watchPolls)
	err := s.lookAgainAndAgain(isDone)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// loadAgreed loads the agreed state, and checks that the brokers may be joined.
func (s *session) loadAgreed(ctx context.Context) error {
	list := "vhosts"
	if s.IsTenant { // only an administrator may read the vhost itself
		list = "policies"
	}
	err := s.sides[there].get(ctx, s.sides[there].path(list), nil)
	if statusOf(err) == http.StatusNotFound {
		return fatalf("the source has no such vhost any more")
	}
	id, idErr := s.Identify(ctx)
	if err = cmp.Or(err, idErr); err != nil {
		return err
	}
	a, err := loadAgreed(ctx, s.sides[here], id)
	s.planner = planner{agreed: a, restored: map[item]bool{}}
	if err == nil && !a.isNew {
		var mark *importapi.Exchange
		if mark, err = s.sides[there].exchange(ctx, markName); mark == nil && err == nil {
			return resetError(s.name)
		}
	}
	return err
}

// lock declares the exclusive queue on the connection over which the pumps consume.
func (s *session) lock(w where, end context.CancelCauseFunc) (unlock func(), err error) {
	ch, err := s.consuming[w].Open(s.ctx, s.name)
	if err != nil {
		return nil, fmt.Errorf("connecting %v: %w", w, err)
	}
	stop := context.AfterFunc(s.ctx, ch.Abort)
	_, err = amqpclient.Call[*wire.QueueDeclareOk](ch, &wire.QueueDeclare{Queue: []byte(s.lockNames[w]), Exclusive: true})
	if err == nil { // no policy expires a queue that has a consumer, and deleting the queue cancels that consumer
		_, err = amqpclient.Call[*wire.BasicConsumeOk](ch, &wire.BasicConsume{Queue: []byte(s.lockNames[w]), NoAck: true})
	}
	stop()
	if err != nil {
		ch.Drop()
		if e, ok := errors.AsType[*amqpclient.CloseError](err); ok && e.Code == wire.ResourceLocked {
			return nil, lockedError{w}
		}
		return nil, fmt.Errorf("declaring %s %v: %w", s.lockNames[w], w, err)
	}
	s.locks[w] = ch
	return watch(s.grace, ch, w, end), nil
}

// watch ends the session when an idle channel fails, and aborts its connection after the grace
// period. The returned function closes the channel.
func watch(grace context.Context, ch *amqpclient.Channel, w where, end context.CancelCauseFunc) (closeChannel func()) {
	stopAbort := context.AfterFunc(grace, ch.Abort)
	closing := make(chan time.Time)
	var watching sync.WaitGroup
	watching.Go(func() {
		e, err := ch.Next(closing)
		for ; e.Method != nil; e, err = ch.Next(closing) { // a client may publish to the lock queue
			ch.Release()
		}
		if errors.Is(err, amqpclient.ErrCancelled) {
			end(fmt.Errorf("the queue %s was deleted %v", lockName, w))
		} else if err != nil {
			end(fmt.Errorf("the connection %v has failed: %w", w, err))
		}
	})
	return func() {
		close(closing)
		watching.Wait()
		_ = ch.Close() // an unresponsive broker notices the disconnect by itself
		ch.Drop()
		stopAbort()
	}
}

// awaitPumps waits for the pumps to exit. Call it after the session has ended, so that no new pump
// starts.
func (s *session) awaitPumps() {
	s.mu.Lock() // a pump that is starting, and has not seen the session end, holds this lock
	s.state = apart
	s.mu.Unlock()
	s.pumps.Wait()
}

func (s *session) lookAgainAndAgain(isDone func(*session) (bool, error)) error {
	var warned, firstWhole time.Time
	for seen, isUrgent := time.Now(), false; ; {
		began := time.Now()
		isWhole, err := s.look(s.ctx, isUrgent)
		switch {
		case s.ctx.Err() != nil, errtype.Is[fatal](err), errors.Is(err, errCutOff):
			return err
		case !s.impersonates && s.Impersonates.Load():
			return errors.New("reconnecting, because the user now has the tag impersonator")
		case err != nil && time.Since(seen) > blindMax:
			return err
		case err != nil && time.Since(warned) > warnEvery:
			warned = time.Now()
			s.Warn(fmt.Sprintf("trying again: checking vhost '%s': %v", s.name, err))
		}
		if isWhole || err == nil {
			seen = time.Now()
		}
		// A queue copy that was deleted with the previous importer is restored only after goneAfter.
		// Until then, the queue misses that broker's messages.
		isComplete := isWhole && err == nil
		if isComplete && firstWhole.IsZero() {
			firstWhole = time.Now()
		}
		if isComplete && (!s.planner.isUndecided || began.Sub(firstWhole) >= goneAfter) && s.setState(joined) != joined {
			s.Say(fmt.Sprintf("both sides are joined in vhost '%s'", s.name))
		}
		if err == nil && isDone != nil {
			if done, err := isDone(s); done || err != nil {
				return err
			}
		}
		took := min(time.Since(began), 5*time.Second)
		if tick.Sleep(s.ctx, took/2) != nil { // pause, to leave the brokers time for their clients
			return nil
		}
		wait := lookEvery - took*3/2
		if isUrgent { // an RPC caller may start consuming only after sending its request
			wait /= 5
		}
		select {
		case <-s.ctx.Done():
		case <-s.hurry:
			isUrgent = true
		case <-time.After(wait):
			isUrgent = false
		}
	}
}

// look polls both brokers and steers all flows. If the source's lists are due, it also mirrors the
// topology. isWhole means that it did both, apart from any changes that failed.
func (s *session) look(ctx context.Context, isUrgent bool) (isWhole bool, err error) {
	views := s.views // only this goroutine writes the views
	isWhole = isUrgent || time.Since(s.listed) >= 3*s.listing
	if isWhole {
		s.mu.Lock()
		if s.thisLook == nil { // otherwise the last poll has failed, and this one replaces it
			s.thisLook, s.nextLook = s.nextLook, make(chan struct{})
		}
		s.mu.Unlock()
		if views[there], err = s.viewSource(ctx); err != nil {
			return false, err
		}
		if s.isCutOff(views[there]) {
			return false, errCutOff
		}
		s.listed, s.listing = time.Now(), time.Since(views[there].began)
	}
	if views[here], err = s.view(ctx, here); err != nil {
		return false, err
	}
	if err := s.checkFederation(views[here]); err != nil {
		return false, err
	}
	s.trackRelays(views)
	counted, err := s.count(views)
	if err != nil {
		return false, err
	}
	if !isWhole {
		s.steer(counted)
		return false, nil
	}
	s.adoptProxyQueues(views)
	s.checkReplicas(views[there])
	err = cmp.Or(s.mirror(ctx, views), s.endProxyQueues(ctx, views), s.endRelays(ctx, views[there]))
	s.noteConflicts(views)
	s.steer(counted)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.views, s.looked = views, time.Now()
	if err == nil {
		close(s.thisLook)
		s.thisLook = nil
	}
	return true, err
}

func (v *vhost) view(ctx context.Context, w where) (*view, error) {
	began := time.Now()
	t, err := v.sides[w].list(ctx)
	if err == nil && w == there {
		v.types, err = v.restoreTypes(ctx, t.Bindings, v.types)
	}
	if err != nil {
		return nil, fmt.Errorf("listing the queues %v: %w", w, err)
	}
	acceptFederationBindings(t.Bindings)
	listed := newView(t.Topology, began, v.IsChosen)
	listed.nodes, listed.placements = t.nodes, t.placements
	return listed, nil
}

// awaitLook waits for a complete poll that starts after this call.
func (s *session) awaitLook(ctx context.Context) error {
	s.mu.Lock()
	done := s.nextLook
	s.mu.Unlock()
	select {
	case s.hurry <- struct{}{}:
	default:
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(blindMax):
		return errors.New("it is not yet known whether its reply-to is a new queue")
	}
}
