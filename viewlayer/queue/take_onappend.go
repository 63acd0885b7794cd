package queue

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/onappend"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/schedule"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// In a cluster, idle consumers register their credit in the log as requests. A publish then claims
// its messages for them in the same transaction, which is called dispatch on append. Backlogs and
// requeued messages still use takes (docs/internals/queues.md#dispatch-on-append). This file
// decides when a node sends requests, take_onappend_config.go when dispatch on append is enabled,
// and take_assigned.go delivers the messages.
//
// A node must not take while an assigned claim may be in flight, because the take could overtake
// it. It calls stopOnAppend first.

const (
	// requestMax limits a consumer's requested credit, and so the messages delayed if its node dies.
	requestMax = 256
	// registrationsMax is the maximum number of consumers per node and queue for which dispatch on
	// append is used, because each delivery polls all of them for credit.
	registrationsMax = 128
	// onAppendCooldown is how long a queue must go without new consumers or requeues before dispatch
	// on append starts. Short-lived consumers and frequent requeues thus avoid the cost of requests.
	onAppendCooldown = 300 * time.Millisecond
)

type onAppendRegistration = onappend.Registration[*Consumer]

// onAppend is a node's dispatch on append state for one queue. The taking lock guards the fields
// that are not atomic.
type onAppend struct {
	table    *onappend.Table[*Consumer] // nil until a consumer has had a registration
	asking   commitLock                 // held while requests are being committed
	cooldown atomic.Pointer[cooldown]

	schedule.OnAppendControl

	hasCompetitors bool   // other nodes had consumers at the last check
	unregistered   string // key of a remote consumer without a registration at the last check

	mark string // the index is readable up to this mark of the dispatch config; guarded by asking

	recounts bool    // stopOnAppend has to run, because provisional claims may have been revoked
	refusing bool    // nothing is delivered until stopOnAppend has run
	refused  []Lease // assigned messages to requeue
}

// cooldown is a period during which a node does not start dispatch on append.
type cooldown struct {
	timer   <-chan time.Time // only the dispatcher receives from it
	isWhole bool             // also send no requests if dispatch on append is already on
}

func (q *Queue) beginCooldown(isWhole bool) {
	if v := q.v; v.clustered {
		last := q.onAppend.cooldown.Load()
		q.onAppend.cooldown.Store(&cooldown{v.after(onAppendCooldown), isWhole || last != nil && last.isWhole})
	}
}

// isCoolingDown reports whether a cooldown forbids requests. Only the dispatcher may call it.
func (d *onAppend) isCoolingDown(dispatchesOnAppend bool) bool {
	r := d.cooldown.Load()
	if r == nil {
		return false
	}
	select {
	case <-r.timer:
		return !d.cooldown.CompareAndSwap(r, nil)
	default:
		return r.isWhole || !dispatchesOnAppend
	}
}

// sleep returns when the dispatcher is woken, or when its cooldown or the awaited turn is over.
func (q *Queue) sleep() {
	var cooled <-chan time.Time
	r := q.onAppend.cooldown.Load()
	if r != nil {
		cooled = r.timer
	}
	if q.rotation.sleep(q.wake, cooled) {
		q.onAppend.cooldown.CompareAndSwap(r, nil)
	}
}

// modes returns the mechanisms that the queue's rules allow. The caller holds the taking lock.
func (q *Queue) modes() schedule.Modes {
	r := q.rules()
	t := r.topic
	return schedule.Traits{
		SingleActive: r.singleActive, LengthLimit: t.Overflow != topic.Unlimited, RequeuesAtTail: q.requeuesAtTail(),
		Priorities: q.byPriority != nil, Partitioned: len(t.Shards) != 1, ShortTTL: r.ttl < arrivalGrace,
		Special: !t.IsQueue() || isShare(t) || t.Undelivered || t.WritesDirect(),
	}.Modes()
}

func (q *Queue) mayBeAssigned() bool { return q.v.store.IsFollowing() && q.modes().OnAppend }

// isAssignable reports whether messages may be assigned to the consumer. A shared prefetch rules
// that out: deliveries from one queue would use up the credit requested at others, whose messages
// would then be withheld from idle workers.
func (c *Consumer) isAssignable() bool {
	if c.sub.NoAck && !c.q.mayAssignWithoutAcks() {
		return false
	}
	s, shares := c.sub.Sink.(sharingSink)
	return c.sub.wants == nil && !c.drains.Load() && !(shares && s.SharesPrefetch())
}

// credit returns how many messages may be requested for the consumer.
func (c *Consumer) credit() int {
	if c.preclaimer.hasPending() {
		return 0
	}
	if s, shares := c.sub.Sink.(sharingSink); shares {
		return s.Credit(requestMax)
	}
	n := c.sub.Sink.Reserve(requestMax)
	if n > 0 {
		c.sub.Sink.Release(n)
	}
	return n
}

// dispatchAssigned delivers assigned messages, or requests more. If served is false, the dispatcher
// must run a take instead. The caller holds the taking lock.
func (q *Queue) dispatchAssigned() (n int, served bool, err error) {
	if !q.v.clustered {
		return 0, false, nil
	}
	ctx := context.Background()
	if n, err = q.deliverAssigned(ctx); err == nil && (q.onAppend.refusing || q.onAppend.recounts) {
		err = q.stopOnAppend(ctx)
	}
	if n > 0 || err != nil {
		return n, true, err
	}
	served, err = q.request(ctx)
	return 0, served, err
}

// request registers the credit of this node's consumers with the log, if it covers the whole
// backlog.
func (q *Queue) request(ctx context.Context) (served bool, err error) {
	d, store, consumers := &q.onAppend, q.v.store, q.localConsumers()
	if err := q.grow(); err != nil || len(consumers) == 0 || !q.mayBeAssigned() {
		return false, err
	}
	hasRequeued := q.firstRequeued() != nil
	isOpen := store.IsDispatchConfigOpen(q.parts[0].shard)
	if d.Observe(isOpen, hasRequeued) {
		q.beginCooldown(false)
	}
	if len(consumers) > registrationsMax || slices.ContainsFunc(consumers, func(c *Consumer) bool { return !c.isAssignable() }) {
		return false, q.disableOnAppendFor(ctx, consumers, isOpen)
	}
	if hasRequeued || d.isCoolingDown(isOpen) || store.Available() != nil || q.v.lags.Load() {
		return false, nil
	}
	if !d.asking.tryLock() {
		return d.table.Expects(), nil // the request in flight wakes the dispatcher when it ends
	}
	send, served, err := q.planRequests(consumers)
	if send == nil {
		d.asking.unlock()
		return served, err
	}
	q.v.spawn(func() { // deliveries go on meanwhile
		err := send(ctx)
		if err != nil && !hasDispatchConfigChanged(err) {
			q.beginCooldown(true)
		}
		d.asking.unlock()
		if !errors.Is(err, logstore.ErrClosed) {
			q.nudge()
		}
	})
	return served, nil
}

// disableOnAppendFor stops dispatch on append because local consumers cannot use it, and other
// nodes would get all messages. It removes the registrations of ineligible consumers, so that no
// other node restarts dispatch on append.
func (q *Queue) disableOnAppendFor(ctx context.Context, consumers []*Consumer, isOpen bool) error {
	var leaving []*onAppendRegistration
	for _, c := range consumers {
		if c.onAppendRegistration != nil && !c.isAssignable() {
			leaving = append(leaving, c.onAppendRegistration)
		}
	}
	if len(leaving) > 0 {
		if err := q.stopOnAppend(ctx, leaving...); err != nil {
			return err
		}
	}
	if !isOpen {
		return nil
	}
	_, err := q.v.store.Commit(ctx, logstore.Txn{Do: q.disableOnAppend(nil), Wait: logstore.Relaxed})
	return err
}

// onAppendState reads the node's state from the log, and returns the dispatch config that it may
// have to store.
func (q *Queue) onAppendState(consumers []*Consumer) (schedule.State, logstore.DispatchConfig) {
	if q.v.store.IsDispatchConfigOpen(q.parts[0].shard) {
		return schedule.OnAppend, logstore.DispatchConfig{}
	}
	dispatchConfig, ok := q.dispatchConfig()
	if !ok {
		return schedule.Taking, dispatchConfig
	}
	lacksRegistration := func(c *Consumer) bool { return !q.isRegistered(c.reg.key) }
	return schedule.WhileNotOnAppend(q.othersAreRegistered(), !slices.ContainsFunc(consumers, lacksRegistration)), dispatchConfig
}

// planRequests returns a function that commits the needed requests, or nil if there are none. The
// caller must hold the asking lock until send returns.
func (q *Queue) planRequests(consumers []*Consumer) (send func(context.Context) error, served bool, err error) {
	d, p := &q.onAppend, &q.parts[0]
	mark, dispatchConfigUnchanged := q.v.store.DispatchConfigMark(p.shard)
	state, dispatchConfig := q.onAppendState(consumers)
	if state == schedule.Taking {
		return nil, false, nil
	}
	waiting, err := q.waitingForAssignment()
	if err != nil {
		return nil, false, err
	}
	if state == schedule.Opening && d.Yields(waiting, d.hasCompetitors) {
		q.beginCooldown(false)
		return nil, false, nil
	}
	const unchanged = -1
	credits, spare := make([]int, len(consumers)), int64(0)
	if served = state.IsServed(); served || waiting == 0 {
		for i, c := range consumers {
			if c.wasAsked.Swap(true) && waiting == 0 && q.registrationOf(c).Stands() {
				credits[i] = unchanged
				continue
			}
			credits[i] = c.credit()
			c.preclaimer.noteCredit(credits[i])
			spare += q.registrationOf(c).Spare(credits[i])
		}
	}
	if served && waiting > 0 {
		stands := slices.ContainsFunc(d.table.Registrations(), (*onAppendRegistration).Stands)
		if d.MustTake(schedule.Backlog{Waiting: waiting, Credit: spare, Cursor: p.cursor.at, HasRequests: stands}) {
			return nil, false, nil
		}
	}
	txn := logstore.Txn{If: []logstore.Condition{q.t.Exists()}, Assign: []logstore.Shard{p.shard}, Wait: logstore.Relaxed}
	if state == schedule.Opening {
		if mark == "" || mark != d.mark {
			shard := p.shard
			return func(ctx context.Context) error {
				return q.markDispatchConfig(ctx, shard, mark, dispatchConfigUnchanged)
			}, false, nil
		}
		if none, err := q.hasNoneRequeued(); !none {
			return nil, false, err
		}
		txn.If = append(append(txn.If, dispatchConfigUnchanged), dispatchConfig.While...)
		// Removing the rotation key wakes the other nodes, which stop taking turns.
		txn.Do = []logstore.Op{logstore.OpenDispatchConfig(p.shard, dispatchConfig), logstore.Remove(q.rotation.key)}
	}
	if served && waiting > 0 {
		d.NoteRequest(p.cursor.at)
	}
	for i, c := range consumers {
		if credits[i] != unchanged {
			txn.Do = q.registrationOf(c).Ask(txn.Do, credits[i], waiting > 0)
		}
	}
	if len(txn.Do) == 0 {
		return nil, served, nil
	}
	return func(ctx context.Context) error {
		_, err := q.v.commit(ctx, txn) // wait for the outcome, so that a withdrawal cannot overtake it
		return err
	}, served, nil
}

// waitingForAssignment counts the undispatched messages, including those that are not readable yet.
func (q *Queue) waitingForAssignment() (int64, error) {
	p := &q.parts[0]
	next, err := q.v.store.Next(p.shard) // read before the cursor, which a publish also moves
	if err == nil {
		err = q.load(0)
	}
	if err != nil || p.cursor.at >= next {
		return 0, q.goneOr(err)
	}
	n, err := q.v.store.LiveBetween(p.shard, p.cursor.at, next)
	return n, q.goneOr(err)
}

// isRegistered reports whether the log has the registration named by a consumer's key.
func (q *Queue) isRegistered(consumer string) bool {
	_, isTaken, _ := q.v.store.LookAt(logstore.Registration{Shard: q.parts[0].shard, Name: consumer})
	return isTaken
}

func (q *Queue) registrationOf(c *Consumer) *onAppendRegistration {
	d := &q.onAppend
	if d.table == nil {
		d.table = q.v.registrations.NewTable(q.v.store, q.parts[0].shard, q.noteProvisional)
	}
	if c.onAppendRegistration == nil {
		c.onAppendRegistration = d.table.Add(c, c.reg.key, q.subject, c.assignedHolder().suffix)
	}
	return c.onAppendRegistration
}

// stopOnAppend withdraws this node's requests, and removes some registrations. When it returns nil,
// each message that was assigned to the node has been delivered or requeued. The caller holds the
// taking lock.
func (q *Queue) stopOnAppend(ctx context.Context, leaving ...*onAppendRegistration) error {
	d, v := &q.onAppend, q.v
	if len(leaving) > 0 || d.table.Expects() {
		if err := d.asking.lock(ctx, v); err != nil {
			return err
		}
		d.asking.unlock()
		// The withdrawal can be retried, so it need not be Patient. Durable makes the assigned claims
		// readable.
		if _, err := v.store.Commit(ctx, logstore.Txn{Do: d.table.Withdrawal(leaving), Wait: logstore.Durable}); err != nil {
			return err
		}
		if err := v.follower.readIndex(); err != nil {
			return err
		}
		q.handOverAssigned()
		d.recounts = d.table.Withdrawn(leaving) || d.recounts
		for _, s := range leaving {
			s.Consumer.onAppendRegistration = nil
		}
		q.nudge()
	}
	if err := q.requeueRefused(ctx); err != nil {
		return err
	}
	if d.recounts { // revoked messages come before those that the caller takes next
		if err := v.readApplied(ctx); err != nil {
			return err
		}
	}
	v.gate.Forget(q.offerKey(), math.MaxInt64)
	d.refusing, d.recounts = false, false
	return nil
}

// registrations returns the consumer's registration, if any. The caller holds the taking lock.
func (c *Consumer) registrations() []*onAppendRegistration {
	if c.onAppendRegistration == nil {
		return nil
	}
	return []*onAppendRegistration{c.onAppendRegistration}
}

// unregisterAll removes the registrations of a deleted queue. The sweep calls it until it is done.
func (q *Queue) unregisterAll(ctx context.Context) (done bool, err error) {
	if !q.taking.tryLock() {
		return false, nil
	}
	defer q.taking.unlock()
	return true, q.quiesce(ctx, beforeUnregistering, q.onAppend.table.Registrations()...)
}
