package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/loglimit"
	"github.com/polylog-broker/polylog/internal/printable"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// The states of a link.
const (
	Running = "running"
	Waiting = "waiting"
	Paused  = "paused"
)

// These reasons for waiting are not problems.
const (
	Starting = "it is starting"
	Imported = "it was imported, and the old broker may still run it"
)

const (
	// silentTime is how long a target may take for a batch before the link counts as waiting. After
	// the same time without another refusal, the link counts as running again.
	silentTime = 5 * time.Second
	// stuckTime is how long a link may wait before that is reported as a problem.
	stuckTime = 30 * time.Second
	// logPause is the minimum interval between two warnings of the same kind about a link.
	logPause  = time.Minute
	reasonMax = 500
)

// Status is a link as operators see it. It has no password. Nodes exchange it as JSON.
type Status struct {
	Vhost     string `json:"vhost"`
	Name      string `json:"name"`
	Component string `json:"component"`
	Kind      string `json:"kind"`
	Object    string `json:"object,omitempty"` // the federated queue or exchange
	From      string `json:"from"`
	To        string `json:"to"`
	Creator   string `json:"creator,omitempty"`

	State  string `json:"state"`
	Reason string `json:"reason,omitempty"`
	Since  int64  `json:"since_ms,omitempty"`
	Node   string `json:"node,omitempty"`
	// IsStuck means that the link has waited long enough to be a problem.
	IsStuck bool `json:"stuck,omitempty"`

	Backlog     *int64  `json:"backlog,omitempty"` // nil if it is not known
	Moved       int64   `json:"moved"`             // messages moved since this node became the leader
	Undelivered int64   `json:"undelivered"`
	Rate        float64 `json:"rate"`

	// Peer is set once the link has connected, if the remote vhost may have the local one's name.
	Peer *importapi.LinkPeer `json:"peer,omitempty"`
	// Migrating is the vhost whose migration the link would duplicate if its remote were the source.
	Migrating string `json:"migrating,omitempty"`

	Source Place `json:"-"`
	Target Place `json:"-"`
}

// Place describes a link's end in the terms of RabbitMQ's API.
type Place struct{ URI, Queue, Exchange, Key string }

func (e *end) place() Place {
	p := Place{Queue: e.queue, Exchange: orEmpty(e.exchange), Key: orEmpty(e.key)}
	if len(e.uris) > 0 {
		p.URI = e.uris[0].shown
	}
	return p
}

// meter holds a link's statistics on this node. It is safe for concurrent use.
type meter struct {
	mu                    sync.Mutex
	isReady               bool
	since                 time.Time // when the current state began
	trouble               error
	unbound               error     // why a shovel that still moves its backlog gets no new messages
	standby               time.Time // since when another consumer has been getting all of the source's messages
	troubled, busy        time.Time // when a failure was last seen, and when the batch in flight was sent
	moved, kept, measured int64
	rate                  float64
	backlog               *int64 // known for a remote source, and for a bridge that has nothing to send
	peer                  *importapi.LinkPeer

	quietOfTrouble, quietOfKept loglimit.Limiter
}

func (m *meter) reset() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.isReady, m.trouble, m.since, m.busy, m.backlog = false, nil, time.Now(), time.Time{}, nil
	m.unbound, m.peer = nil, nil
}

func (m *meter) noteUnbound(why error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.trouble == nil && (m.unbound == nil) != (why == nil) {
		m.since = time.Now()
	}
	m.unbound = why
}

func (m *meter) noteStandby(is bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case is && m.standby.IsZero():
		m.standby = time.Now()
	case !is && !m.standby.IsZero():
		m.standby = time.Time{}
		if m.trouble == nil {
			m.since = time.Now()
		}
	}
}

// noteReady records that both ends are open. That does not clear a failure, because the failure may
// recur immediately.
func (r *run) noteReady() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isReady {
		r.isReady, r.troubled = true, time.Now()
	}
}

// recover clears the current failure, if any. The caller holds mu.
func (r *run) recover() {
	if r.trouble != nil && time.Since(r.since) >= stuckTime {
		r.b.Log.Infof("%s runs again", r.link)
	}
	if r.trouble != nil {
		r.trouble, r.since = nil, time.Now()
	}
}

// noteTrouble records why the link is waiting. The caller holds mu.
func (r *run) noteTrouble(why error) {
	if r.trouble == nil {
		r.since = time.Now()
	}
	r.trouble, r.troubled = why, time.Now()
	if r.quietOfTrouble.Due(r.troubled, logPause) {
		r.b.Log.Warnf("%s waits: %q", r.link, printable.Shorten(why.Error(), reasonMax))
	}
}

func (r *run) noteFailure(why error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isReady, r.busy = false, time.Time{}
	r.noteTrouble(why)
}

func (r *run) noteBusy() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.busy = time.Now()
}

func (r *run) noteStored(n int, err error) {
	r.runner.moved.Add(int64(n))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.busy, r.moved = (time.Time{}), r.moved+int64(n)
	if n > 0 {
		r.recover()
	}
	if err != nil && !errors.Is(err, errAgain) && !errors.Is(err, context.Canceled) {
		r.noteTrouble(err)
	}
}

// noteKept records that a message went to __undelivered. noteStored counts that message too.
func (r *run) noteKept(vhost string, why error) {
	r.runner.kept.Add(1)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.kept++
	if r.quietOfKept.Due(time.Now(), logPause) {
		r.b.Log.Warnf("%s has put a message into __undelivered of vhost %q (%d so far): %q", r.link, vhost, r.kept, printable.Shorten(why.Error(), reasonMax))
	}
}

func (r *run) noteBacklog(n *int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.backlog = n
}

// measure updates the rates, and clears the failures that have not recurred.
func (r *Runner) measure(span time.Duration) {
	for _, run := range r.all() {
		run.mu.Lock()
		run.rate, run.measured = math.Round(float64(run.moved-run.measured)/span.Seconds()*10)/10, run.moved
		if run.isReady && run.busy.IsZero() && time.Since(run.troubled) > silentTime {
			run.recover()
		}
		run.mu.Unlock()
	}
}

// describe returns a link's status as far as it is stored in the log.
func (l *link) describe() Status {
	s := Status{
		Vhost: l.Vhost, Name: l.Name, Component: l.Component, Kind: l.kind, Object: l.object, From: l.from.describe(), To: l.to.describe(),
		State: Waiting, Reason: Starting, Since: l.Changed, Source: l.from.place(), Target: l.to.place(),
	}
	if l.bridge != nil {
		s.From, s.To = l.describeBridge()
	}
	if l.kind == Upstream {
		s.From, s.To = s.Source.URI, ""
	}
	if l.Creator != nil && l.raw != nil {
		s.Creator = l.Creator.Name
	}
	switch {
	case l.raw == nil:
		s.State, s.Reason = Paused, "it was stored without being started; 'polylog link resume' starts it"
	case l.Paused && l.IsImported:
		s.State, s.Reason = Paused, Imported
	case l.MayReplay:
		s.State, s.Reason = Paused, replayReason
	case l.Paused:
		s.State, s.Reason = Paused, ""
	case l.err != nil:
		s.Reason, s.IsStuck = "the definition is invalid: "+l.err.Error(), true
	case l.kind == Upstream:
		s.Reason = "no policy federates a queue or an exchange from it"
	}
	return s
}

func (r *run) status() Status {
	s := r.describe()
	r.mu.Lock()
	defer r.mu.Unlock()
	s.Moved, s.Undelivered, s.Rate, s.Backlog = max(r.moved-r.kept, 0), r.kept, r.rate, r.backlog
	if !r.isActive() || r.err != nil || r.since.IsZero() {
		return s
	}
	s.Peer = r.peer
	since := r.since
	switch {
	case r.trouble != nil:
		s.Reason, s.IsStuck = printable.Shorten(r.trouble.Error(), reasonMax), errtype.Is[unlistedError](r.trouble)
	case !r.busy.IsZero() && time.Since(r.busy) > silentTime:
		s.Reason, since = "the target does not confirm messages; it may be short of memory or disk space", r.busy
	case r.unbound != nil:
		s.Reason = printable.Shorten(r.unbound.Error(), reasonMax)
	case !r.standby.IsZero():
		s.Reason, since = "another consumer is the queue's single active consumer", r.standby
	case r.isReady:
		s.State, s.Reason = Running, ""
	}
	s.Since, s.IsStuck = since.UnixMilli(), s.IsStuck || s.State == Waiting && time.Since(since) > stuckTime
	return s
}

// Live returns the links that this node runs. It omits the backlogs that any node can count itself.
func (r *Runner) Live() (all []Status) {
	if r == nil {
		return nil
	}
	for _, run := range r.all() {
		all = append(all, run.status())
	}
	return all
}

// Totals returns how many messages this node's links have completed, and how many of those went to
// __undelivered.
func (r *Runner) Totals() (finished, kept int64) { return r.moved.Load(), r.kept.Load() }

// List returns the links of a vhost, and completes them from live, which is the leader's report. It
// calls queueStats only if it needs the backlog of a queue.
func (r *Runner) List(vhost string, live []Status, queueStats func() (*queue.Census, error)) (all []Status) {
	name := func(s *Status) string { return fmt.Sprintf("%q", []string{s.Name, s.Kind, s.Object, s.From, s.To}) }
	reported := map[string]Status{}
	for _, s := range live {
		if s.Vhost == vhost {
			reported[name(&s)] = s
		}
	}
	for _, l := range linksOf(r.b, vhost) {
		s := l.describe()
		s.Migrating = r.migratingVhost(l)
		if t, is := reported[name(&s)]; is {
			s.Node, s.Moved, s.Undelivered, s.Rate, s.Backlog = t.Node, t.Moved, t.Undelivered, t.Rate, t.Backlog
			if s.State != Paused && t.State != Paused {
				s.State, s.Reason, s.Since, s.IsStuck, s.Peer = t.State, t.Reason, t.Since, t.IsStuck, t.Peer
			}
		}
		if n, known := r.backlog(l, queueStats); known && (s.Backlog == nil || l.kind != Bridge) {
			s.Backlog = &n
		}
		all = append(all, s)
	}
	slices.SortStableFunc(all, func(a, b Status) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Object, b.Object)) })
	return all
}

// backlog counts the messages that wait in a local source, if the link's creator may see that.
func (r *Runner) backlog(l *link, queueStats func() (*queue.Census, error)) (n int64, known bool) {
	if l.err != nil || l.raw == nil || l.kind == Upstream {
		return 0, false
	}
	if l.kind == Bridge {
		return r.bridgeBacklog(l)
	}
	u, name := l.from.uris[0], l.from.queue
	if !r.isLocal(u) || l.Creator != nil && r.b.Table.Resume(*l.Creator, u.vhost, "").Err() != nil {
		return 0, false
	}
	if l.kind == FederatedExchange {
		name = l.upstreamQueue(r.clusterName(), u.vhost)
	} else if name == "" {
		name = l.ownQueue()
	}
	q, err := r.b.Queues.Find(u.vhost, name, "")
	if err != nil {
		return 0, false
	}
	if readsAsStream(q, l.from.consumerArguments) {
		at, _ := readProgress(r.b.Store, l.Parameter)
		n, err = q.MessagesFrom(at.Offsets)
		return n, err == nil && at.In == positionName(q.Topic(), l.from.consumerArguments)
	}
	c, err := queueStats()
	if err != nil {
		return 0, false
	}
	return c.Of(q.Topic()).Messages(), true
}
