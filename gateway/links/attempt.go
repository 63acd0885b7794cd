package links

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/audit"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	// stopGrace is how long a stopping link may wait for the messages that it has already sent.
	stopGrace = 2 * time.Second
	// retryMin is the first pause after a failure.
	retryMin = 50 * time.Millisecond
	// windowMax bounds the messages of one batch.
	windowMax = 2000
)

var (
	// errFinished means that a shovel has reached its message limit.
	errFinished = errors.New("the shovel has finished")
	// errAgain ends an attempt for a reason that is not a failure.
	errAgain = errors.New("the link is restarting")
)

// attempt is one run of a link, from its start to the next failure. It belongs to the link's
// goroutine.
type attempt struct {
	*run
	plan // the attempt's own copy

	fail     context.CancelCauseFunc
	lifetime context.Context // ends when the attempt fails or is stopped
	grace    context.Context // ends stopGrace after the attempt was stopped
	helpers  sync.WaitGroup
	closers  []func()

	checking sync.Mutex
	checks   []func() error // permission checks; see require
	changed  chan struct{}  // signals a permission change
	changes  atomic.Int64   // counts the permission changes

	source  *topic.Topic  // nil for a remote source
	holder  *queue.Holder // nil unless the source is a local queue
	target  target
	opening targetOpening
	at      progress
	atRaw   []byte

	isStream        bool
	keepsUnroutable bool
	dropsTravelled  bool // skip the messages that federation brought to the source
	notesAddress    bool // record the exchange and the routing key in headers
	hop             *hop
	demand          *demand            // nil unless the link supplies a federated queue
	unwanted        []exchange.Binding // bindings of a shovel's own queue that earlier definitions left behind

	toQueue, toExchange, toKey []byte
	headers                    message.TableBuilder
}

// try runs a function as an attempt of the link, and returns why the attempt ended.
func (r *run) try(ctx context.Context, do func(*attempt, context.Context) error) error {
	a := &attempt{run: r, plan: r.link.plan, changed: make(chan struct{}, 1)}
	a.toQueue, a.toExchange, a.toKey = []byte(a.to.queue), []byte(orEmpty(a.to.exchange)), []byte(orEmpty(a.to.key))
	trail := audit.From(ctx)
	trail.User = "link " + a.Parameter.Name
	ctx, a.fail = context.WithCancelCause(trail.Attach(ctx))
	grace, endGrace := context.WithCancel(context.WithoutCancel(ctx))
	a.lifetime, a.grace = ctx, grace
	a.helpers.Go(func() {
		<-ctx.Done()
		tick.Sleep(grace, stopGrace)
		endGrace()
	})
	err := a.start(ctx)
	if err == nil {
		err = do(a, ctx)
	}
	if cause := context.Cause(ctx); cause != nil && !errors.Is(err, errFinished) && !errors.Is(err, errAgain) {
		err = cause // the other errors follow from this cause
	}
	a.fail(err)
	for _, end := range slices.Backward(a.closers) {
		end()
	}
	endGrace()
	a.helpers.Wait()
	return err
}

func (a *attempt) start(ctx context.Context) error {
	if a.err != nil {
		return fmt.Errorf("the definition is invalid: %w", a.err)
	}
	if err := a.b.Store.CatchUp(ctx); err != nil { // the previous attempt's last commit may have an unknown outcome
		return err
	}
	a.at, a.atRaw = readProgress(a.b.Store, a.Parameter)
	if a.at.Of != a.Of {
		a.at.Of, a.at.Left = "", 0
	}
	a.beside(ctx, func(ctx context.Context) error {
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-a.changed:
			}
			if err := a.checkRights(); err != nil {
				return err
			}
		}
	})
	if a.Creator == nil {
		return nil
	}
	a.enter(a.Vhost)
	return a.require(func() error {
		if err := a.checkCreator(a.b.Table, a.Vhost); err != nil {
			return fmt.Errorf("the link's creator '%s' no longer has permission to create links: %w", a.Creator.Name, err)
		}
		return nil
	})
}

// beside runs a function concurrently until ctx ends. Its error ends the attempt.
func (a *attempt) beside(ctx context.Context, f func(context.Context) error) {
	a.helpers.Go(func() {
		if err := f(ctx); err != nil && ctx.Err() == nil {
			a.fail(err)
		}
	})
}

// enter returns the permissions of the link's creator in a vhost, and watches them for changes.
func (a *attempt) enter(vhost string) *access.Principal {
	if a.Creator == nil {
		return access.Unrestricted("link "+a.Name, vhost)
	}
	p := a.b.Table.Resume(*a.Creator, vhost, "").Confirm()
	a.closers = append(a.closers, p.Watch(func() {
		a.changes.Add(1)
		signal(a.changed)
	}))
	return p
}

// require runs a permission check now, before each batch, and after each change to the creator's
// permissions.
func (a *attempt) require(check func() error) error {
	a.checking.Lock()
	a.checks = append(a.checks, check)
	a.checking.Unlock()
	return check()
}

func (a *attempt) checkRights() error {
	a.checking.Lock()
	checks := a.checks
	a.checking.Unlock()
	for _, check := range checks {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

// reach connects to the first broker in a list that responds.
func (a *attempt) reach(ctx context.Context, uris []uri) (s side, err error) {
	var first error
	for _, u := range uris {
		if a.runner.isLocal(u) {
			s, err = a.reachLocal(u)
		} else {
			s, err = a.reachRemote(ctx, u)
		}
		if err == nil {
			return s, nil
		}
		if first == nil || errtype.Is[unlistedError](first) && !errtype.Is[unlistedError](err) {
			first = err
		}
	}
	return nil, first
}

func (a *attempt) reachLocal(u uri) (*local, error) {
	s := &local{Broker: a.b, at: u, principal: a.enter(u.vhost), cluster: a.clusterName()}
	return s, a.require(func() error {
		if _, exists := a.b.Table.Vhost(u.vhost); !exists {
			return fmt.Errorf("there is no vhost '%s'", u.vhost)
		}
		return s.principal.Err()
	})
}

// window returns how many messages the link stores at once.
func (a *attempt) window() int { return min(cmp.Or(a.prefetch, defaultPrefetch), windowMax) }

// begin stores the start of a stream and the limit of a shovel, unless an earlier attempt has
// stored them.
func (a *attempt) begin(ctx context.Context, length func() (int64, error)) (err error) {
	if a.limit != noLimit && a.at.Of == "" {
		a.at.Of, a.at.Left = a.Of, a.limit
		if a.limit == queueLength {
			if a.at.Left, err = length(); err != nil {
				return err
			}
		}
	}
	if err := a.save(ctx); err != nil {
		return err
	}
	if a.at.Of != "" && a.at.Left == 0 {
		return errFinished
	}
	return nil
}

// store stores or forwards the first n messages. It returns an error if it made no progress.
func (a *attempt) store(held []*heldMessage) (n int, err error) {
	if a.demand != nil {
		if held, err = a.demand.admit(held); err != nil {
			return 0, err
		}
	}
	if err := a.checkRights(); err != nil {
		a.fail(err)
		return 0, err
	}
	if a.at.Of != "" {
		held = held[:min(int64(len(held)), a.at.Left)]
	}
	for _, p := range held {
		a.prepare(p)
	}
	a.noteBusy()
	n, err = a.target.store(a.grace, held)
	a.noteStored(n, err)
	if err == nil && a.at.Of != "" && a.at.Left == 0 {
		return n, errFinished
	}
	if a.demand != nil && n > 0 {
		a.demand.noteStored(n)
	}
	return n, err
}

// save stores the progress, if it has changed.
func (a *attempt) save(ctx context.Context) error {
	return a.commit(ctx, nil, new(publish.WriteBatch), publish.Plan{})
}

// commit settles messages at a local source, records the progress, and stores the messages for a
// local target, all in one transaction.
func (a *attempt) commit(ctx context.Context, held []*heldMessage, g *publish.WriteBatch, plan publish.Plan) (err error) {
	at, raw := a.progressAfter(held)
	txn := &plan.Txn
	if raw != nil {
		key := keyOf(progressPrefix, a.Parameter)
		txn.If, txn.Do = append(txn.If, logstore.KeyUnchanged(key, a.atRaw)), append(txn.Do, logstore.Put(key, raw))
	}
	// A pause stops a local target at once. The messages that a remote target has confirmed must still
	// be recorded.
	if g.Len() > 0 || raw != nil && a.atRaw == nil {
		txn.If = append(txn.If, logstore.KeyIs(keyOf(statePrefix, a.Parameter), a.raw))
	}
	switch {
	case a.holder != nil && len(held) > 0:
		leases := make([]queue.Lease, len(held))
		for i, p := range held {
			leases[i] = p.lease
		}
		err = a.holder.CommitPlan(ctx, leases, g, plan)
	case g.Len()+len(txn.Do) > 0:
		txn.FreesSpace = g.Len() == 0 && len(txn.Do) == 1 && raw != nil
		err = g.Store(ctx, a.b.Store, plan)
	}
	if errors.Is(err, logstore.ErrConflict) {
		return errAgain
	}
	if err == nil && raw != nil {
		a.at, a.atRaw = at, raw
	}
	return err
}

// progressAfter returns the link's progress after a batch. raw is nil if it is unchanged.
func (a *attempt) progressAfter(held []*heldMessage) (at progress, raw []byte) {
	at = a.at
	if a.kind != Shovel {
		return at, nil
	}
	if at.Of != "" {
		at.Left -= int64(len(held))
	}
	at.Offsets = slices.Clone(at.Offsets)
	for _, p := range held {
		if a.isStream && p.offset >= 0 {
			for len(at.Offsets) <= p.partition {
				at.Offsets = append(at.Offsets, 0) // a partition that was added is read from its beginning
			}
			at.Offsets[p.partition] = p.offset + 1
		}
	}
	at.Stream = ""
	if a.isStream {
		at.Stream = a.sourceName()
	}
	if a.isStream && a.source == nil {
		at.Marks = marksAfter(at, held)
	}
	raw, _ = json.Marshal(at) // the value has only strings and numbers
	if string(raw) == cmp.Or(string(a.atRaw), "{}") {
		return at, nil
	}
	return at, raw
}

// keep stores a message in __undelivered. here is nil for a remote target. A redrive checks no
// permissions, so the recorded destination must be the message's source, or a target that the link
// was allowed to write to.
func (a *attempt) keep(ctx context.Context, p *heldMessage, f flaw, here *local) (int, error) {
	vhost, m, u := a.Vhost, &p.in, message.Undelivered{Reason: f.reason, From: a.Name}
	switch {
	case a.holder != nil && a.source.Undelivered:
		return 0, refusal{fmt.Errorf("a message cannot be delivered: %w", f)}
	case a.holder != nil:
		vhost, u.From, u.To = a.source.Namespace, a.source.Name, a.source.Name
	case here != nil && a.to.queue != "":
		vhost, u.To = here.at.vhost, a.to.queue
	case here != nil && f.reason != keptRefused:
		vhost, m, u.Reason, u.To = here.at.vhost, &p.out, "no_queue", string(p.out.Exchange) // a redrive routes the message again
	case a.source != nil:
		vhost = a.source.Namespace
	}
	txn, err := a.b.Queues.Keeping(ctx, vhost, m, u)
	if err != nil {
		return 0, refusal{fmt.Errorf("cannot deliver a message (%w) or store it in __undelivered: %w", f, err)}
	}
	if err := a.commit(ctx, []*heldMessage{p}, new(publish.WriteBatch), publish.Plan{Txn: txn}); err != nil {
		return 0, err
	}
	a.noteKept(vhost, f)
	return 1, nil
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
