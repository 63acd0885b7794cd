package sidebyside

import (
	"bytes"
	"context"
	"encoding/json"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/logstore"
)

// A queue with x-expires must exist as long as a client of either broker uses it. RabbitMQ does not
// report a use, so its copy is the timer for both. Each use here renews RabbitMQ's copy, and the
// local copy is renewed for as long as RabbitMQ's exists.

// unheardTime is how long polls may fail or hang before every queue counts as used here.
const unheardTime = 10 * time.Second

// lease tracks the expiry of a queue's two copies.
type lease struct {
	isOnBoth  bool
	wasHere   bool         // the node has listed the queue, and so has reported whether it expires
	isSuspect bool         // the node has not listed the queue, and a policy may have expired it while no importer ran
	listed    time.Time    // when the source last listed the queue
	stamp     string       // the node changes this with each use by a client
	used      time.Time    // when a poll last showed a new stamp
	renewed   [2]time.Time // x-expires was restarted at or after this time
	seenEmpty [2]time.Time // time of each copy's last count, unless that found messages
}

// noteUse records a use of the queue. Like all methods of queue, it is called with vhost.mu held.
func (q *queue) noteUse(views [2]*view) {
	q.isOnBoth = views[here].classes[q.name] == shared && views[there].classes[q.name] == shared
	q.wasHere = q.wasHere || views[here].classes[q.name] == shared
	q.isSuspect = !q.wasHere && views[here].policyExpires
	if views[there].classes[q.name] == shared {
		q.listed = views[there].began
	}
	if mine := views[here].queues[q.name]; mine != nil && mine.UseStamp != q.stamp {
		q.stamp, q.used, q.active = mine.UseStamp, views[here].began, views[here].began
	}
}

func (q *queue) noteRenewal(w where, at time.Time) {
	if at.After(q.renewed[w]) {
		q.renewed[w] = at
	}
}

// mayHaveExpired reports whether a queue may have expired on one broker. If not, only a client can
// have deleted it.
func (q *queue) mayHaveExpired(w where) bool {
	return q.isSuspect || q.expires > 0 && time.Since(q.renewed[w]) >= q.expires
}

// isAbandoned reports whether no client has been seen to use the queue for its x-expires.
func (q *queue) isAbandoned() bool {
	return q.expires > 0 && time.Since(q.active) > q.expires+youngTime
}

// needsRenewal reports whether the source's copy must be renewed. That copy should outlast a use
// here by x-expires plus youngTime, because the next use may come at the last moment, and only a
// later poll sees it.
func (q *queue) needsRenewal(w where, isUnheard bool) bool {
	return q.expires > 0 && q.isOnBoth && time.Since(q.renewed[w]) > q.expires/4 &&
		(w == here || isUnheard || q.renewed[there].Before(q.active.Add(youngTime)))
}

// expiresArgument returns a queue's x-expires, or 0 if it has none.
func expiresArgument(q *importapi.Queue) time.Duration {
	var arguments struct {
		Millis int64 `json:"x-expires"`
	}
	if bytes.Contains(q.Arguments, []byte(`"x-expires"`)) {
		_ = json.Unmarshal(q.Arguments, &arguments) // brokers accept only a number here
	}
	return time.Duration(arguments.Millis) * time.Millisecond
}

// keepAlive renews the queue copies on one broker until ctx ends. It runs independently of the
// sessions, because a broker that is down or hung must not make the other broker's queues expire.
func (v *vhost) keepAlive(ctx context.Context, w where) {
	renew := [...]func(context.Context, []*queue) []bool{v.renewHere, v.renewThere}[w]
	var readAfter time.Time
	for wait := lookEvery / 2; tick.Sleep(ctx, wait) == nil; {
		wait = lookEvery / 2
		if began := time.Now(); w == here && began.After(readAfter) && v.missesLooks() {
			v.readExpiries(ctx)
			readAfter = time.Now().Add(max(retryPause, 10*time.Since(began)))
		}
		due, began := v.dueRenewals(w), time.Now()
		if len(due) == 0 {
			continue
		}
		isRenewed := renew(ctx, due)
		v.mu.Lock()
		for i, q := range due {
			if isRenewed[i] {
				q.noteRenewal(w, began)
			} else { // the sessions report a broker that is down
				wait = retryPause
			}
		}
		v.mu.Unlock()
	}
}

// missesLooks reports whether this importer should be active, but no recent poll has read the node.
func (v *vhost) missesLooks() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.state != inReserve && len(v.queues) > 0 && time.Since(v.heard) > 2*lookEvery
}

// readExpiries asks the node which queues expire. A regular poll needs the source too, so it would
// miss a queue or a policy that arrived just before the source went down.
func (v *vhost) readExpiries(ctx context.Context) {
	t, err := v.sides[here].list(ctx)
	if err != nil { // the sessions report a broker that is down
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	for i := range t.Queues {
		if q := v.queues[t.Queues[i].Name]; q != nil {
			q.expires = traitsOf(&t.Queues[i]).expires
		}
	}
}

func (v *vhost) dueRenewals(w where) (due []*queue) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.state == inReserve {
		return nil
	}
	isUnheard := v.state == apart || time.Since(v.heard) > unheardTime
	for _, q := range v.queues {
		if q.needsRenewal(w, isUnheard) && (w == here || v.outages[q.name] == "") {
			due = append(due, q)
		}
	}
	for _, q := range v.relays { // a policy could expire the relays while Polylog is down
		if w == there && isUnheard && time.Since(q.renewed[there]) > retryPause && v.limitOn(q) != "" && v.outages[q.name] == "" {
			due = append(due, q)
		}
	}
	return due
}

// renewHere renews a local queue with an empty import, which does not count as a client's use.
func (v *vhost) renewHere(ctx context.Context, queues []*queue) []bool {
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	isRenewed := make([]bool, len(queues))
	logstore.InParallel(nil, changesAtOnce, len(queues), func(i int) {
		_, err := (&nodeQueue{node: v.sides[here], q: queues[i]}).FreeSpace(ctx, true)
		if err != nil && statusOf(err) == 0 { // the node is down
			giveUp()
		}
		isRenewed[i] = err == nil
	})
	return isRenewed
}

// renewThere renews queues at the source with passive declarations, and briefly consumes from the
// quorum queues.
func (v *vhost) renewThere(ctx context.Context, queues []*queue) []bool {
	isRenewed := make([]bool, len(queues))
	conn, err := v.declaring[there].Open(ctx, v.name)
	if err != nil {
		return isRenewed
	}
	defer conn.Drop()
	defer context.AfterFunc(ctx, conn.Abort)()
	c := counter{conn: conn}
	defer c.close()
	counts, _ := c.count(namesOf(queues)) // after a failure, there are no counts
	for i, n := range counts {
		isRenewed[i] = n.exists
	}
	if v.There.NewHolder != nil {
		h := v.There.NewHolder(v.name)
		defer h.ReleaseAll()
		for i, q := range queues {
			isRenewed[i] = isRenewed[i] && v.visitQuorum(ctx, h, q) == nil
		}
	}
	return isRenewed
}

// visitQuorum briefly holds a quorum queue, because only a consumer renews that type.
func (v *vhost) visitQuorum(ctx context.Context, h Holder, q *queue) error {
	v.mu.Lock()
	o := &q.own[there]
	isNeeded := q.isQuorum && !o.consumes
	o.isRenewing = isNeeded
	v.mu.Unlock()
	if !isNeeded {
		return nil
	}
	err := h.Hold(ctx, q.name)
	h.Release(q.name)
	v.mu.Lock()
	defer v.mu.Unlock()
	o.isRenewing = false
	o.settle(time.Now().Add(settleTime))
	return err
}

func namesOf(queues []*queue) []string {
	names := make([]string, len(queues))
	for i, q := range queues {
		names[i] = q.name
	}
	return names
}
