package sidebyside

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/eventtopic"
)

const (
	// changesAtOnce is how many changes are sent to the brokers concurrently, so that they share
	// fsyncs.
	changesAtOnce = 16
	// refusedPause is the delay before a rejected change is retried.
	refusedPause = 10 * time.Second
	// writesMax is how many consecutive polls may create the same binding before it counts as a
	// conflict.
	writesMax = 3
)

// refusal records why a broker rejected a change.
type refusal struct {
	conflict
	at time.Time
}

// mirror applies to each broker the changes that only the other one has. It adds the queues that it
// declares to the views. A rejected change becomes a conflict, and not an error.
//
// A stopping importer still completes and records the changes in progress. A copy that is missing
// from the agreed state would look new once its original is deleted.
func (s *session) mirror(ctx context.Context, views [2]*view) (err error) {
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.isBehind = err != nil
	}()
	inProgress, abort := tick.WithGrace(s.locked, ctx, graceTime/2) // this leaves time to save the agreed state
	defer abort()
	p := s.planner.plan(views, time.Now(), s.usageOf)
	// The plan has removed a restored queue's bindings from the agreed state. If that were not stored
	// first, a crash would make them look deleted.
	if err := s.planner.agreed.save(s.locked); err != nil {
		return err
	}
	wasRefused := s.refusals
	s.refusals = map[item]refusal{}
	var failure error
	// step applies changes, and returns those that are still to be made.
	step := func(planned []change, do func(context.Context, change) error, done func(change)) (left []change) {
		var changes []change
		for _, c := range planned {
			switch r, was := wasRefused[c.item]; {
			case was && (failure != nil || time.Since(r.at) < refusedPause):
				s.refusals[c.item], left = r, append(left, c)
			case failure != nil, c.on == there && views[there].outage(c.queueName()) != "":
				left = append(left, c)
			default:
				changes = append(changes, c)
			}
		}
		errs := make([]error, len(changes))
		logstore.InParallel(nil, changesAtOnce, len(changes), func(i int) {
			if errs[i] = ctx.Err(); errs[i] == nil {
				errs[i] = do(inProgress, changes[i])
			}
		})
		for i, c := range changes {
			switch status := statusOf(errs[i]); {
			case errs[i] == nil:
				done(c)
				continue
			case status == http.StatusNotFound: // the binding's source or destination was just deleted
			case status == 0, importapi.IsTransient(status) && status != http.StatusInternalServerError: // one bad object can cause a 500
				failure = cmp.Or(failure, errs[i])
			default:
				s.refusals[c.item] = refusal{conflict{c.object, fmt.Sprintf("it is refused %v: %v", c.on, errs[i])}, time.Now()}
			}
			left = append(left, c)
		}
		return left
	}
	agree := func(c change) {
		s.planner.madeOn[c.item] = c.on
		s.planner.agreed.add(c.version, c.isDurable)
	}
	step(p.exchanges, s.create, agree)
	step(p.queues, s.queueCreator(ctx), func(c change) {
		agree(c)
		s.noteCreated(c, views[c.on], p.expired[c.item])
	})
	p.bindings = slices.DeleteFunc(p.bindings, func(c change) bool { // each of these bindings is a conflict
		return c.on == there && c.binding.IsInexact
	})
	wasWritten := s.planner.written
	s.planner.written = map[item]int{}
	for _, c := range p.bindings {
		s.planner.written[c.item] = wasWritten[c.item]
	}
	var bound []change
	s.unbound = step(p.bindings, s.create, func(c change) {
		s.planner.madeOn[c.item], bound = c.on, append(bound, c)
		views[c.on].bindings = append(views[c.on].bindings, *c.binding) // no message has to wait for this binding
		if s.planner.written[c.item]++; s.planner.written[c.item] >= writesMax {
			s.refusals[c.item] = refusal{conflict{c.object, fmt.Sprintf("it is listed with other arguments %v than it was given, "+
				"so it may match other messages", c.on)}, time.Now()}
		}
	})
	s.unbound = slices.DeleteFunc(s.unbound, func(c change) bool { // a single failure can be a race with a deletion
		_, wasPlanned := wasWritten[c.item]
		return !wasPlanned
	})
	for _, c := range s.readBack(inProgress, bound) {
		agree(c)
	}
	unboundProxies := step(p.proxyQueueBindings, s.bindProxyQueue, func(change) {})
	p.proxyQueueUnbinds = slices.DeleteFunc(p.proxyQueueUnbinds, func(c change) bool {
		original, _ := originalOf(c.binding.Destination)
		return c.on == here && !s.stability.trusts(original)
	})
	step(withoutReplaced(p.proxyQueueUnbinds, unboundProxies, views), s.delete, func(change) {})
	relays := s.planRelays(views, p.exchanges)
	s.noteMissingBindings(relays)
	var declared []string
	step(relays.queues, s.createForRelay, func(c change) { declared = append(declared, c.queue.Name) })
	var rebound []change
	unboundRelays := step(relays.bindings, s.createForRelay, func(c change) { rebound = append(rebound, c) })
	s.noteLostBindings(rebound, views[there])
	s.planner.agreed.rememberRelayBindings(views[there], relays)
	step(dueUnbinds(relays.unbinds, unboundRelays, rebound, views), s.delete, func(change) {})
	s.noteDeclaredRelays(declared)
	deletions, err := s.confirmDeletions(ctx, p.deletions)
	if err == nil && slices.ContainsFunc(deletions, func(c change) bool { return c.on == here && c.isDurable }) {
		err = s.checkAdmitted(ctx)
	}
	failure = cmp.Or(failure, err)
	step(deletions, s.delete, func(c change) {
		s.planner.agreed.remove(c.version)
		if c.isDurable && c.binding == nil {
			s.Say(fmt.Sprintf("deleted %s %v, because it is gone %v", c.name(s.name), c.on, c.on.other()))
		}
	})
	for _, c := range deletions {
		if _, isRefused := s.refusals[c.item]; isRefused && c.binding == nil { // the object is in use after all
			s.planner.restored[c.item] = c.queue != nil
			delete(s.refusals, c.item)
		}
	}
	return cmp.Or(failure, s.planner.agreed.save(s.locked))
}

// withoutReplaced postpones each unbind whose messages an awaited binding may match. A client that
// changes a key binds first and unbinds afterwards, so it expects to miss nothing. An inexact
// binding is never copied, so nothing waits for it.
//
// This suits only relays and proxy queues, whose bindings are copied in one direction. Elsewhere a
// kept binding could be copied back, or be deleted after a client has bound it again.
func withoutReplaced(unbinds, awaited []change, views [2]*view) []change {
	return slices.DeleteFunc(slices.Clone(unbinds), func(c change) bool {
		old, usesKeys := c.binding, views[c.on].routesByKey(c.binding.Source)
		return slices.ContainsFunc(awaited, func(next change) bool {
			b := next.binding
			return next.on == c.on && b.Source == old.Source && b.Destination == old.Destination && !b.IsInexact &&
				(!usesKeys || eventtopic.Overlap(b.Key, old.Key))
		})
	})
}

// checkAdmitted fails while the source is deleting the vhost, because that must not delete anything
// here. RabbitMQ removes the permissions first, then the queues one by one, and the vhost last.
func (v *vhost) checkAdmitted(ctx context.Context) error {
	source := v.sides[there]
	if err := source.get(ctx, source.path("permissions", source.Dialer.User), nil); !isRefusal(err) {
		return err
	}
	ch, err := source.Dialer.Open(ctx, v.name) // an LDAP or OAuth user has no permission entry to read
	if err != nil {
		return fmt.Errorf("the source may be deleting the vhost: %w", err)
	}
	defer ch.Drop()
	return ch.Close()
}

// withoutHeldQueues exempts a queue from deletion while a client holds one of its messages, as a
// polling client does. A count and a broker's if-empty check see only ready messages.
func (s *session) withoutHeldQueues(ctx context.Context, deletions []change) (free []change) {
	isHeld := make([]bool, len(deletions))
	logstore.InParallel(nil, changesAtOnce, len(deletions), func(i int) {
		if c := deletions[i]; c.queue != nil && !c.queue.AutoDelete {
			var q struct{ Messages int64 }
			err := s.sides[c.on].get(ctx, s.sides[c.on].path("queues", c.queue.Name), &q)
			isHeld[i] = q.Messages > 0 || err != nil && !isRefusal(err)
		}
	})
	for i, c := range deletions {
		if !isHeld[i] {
			free = append(free, c)
		}
	}
	return free
}

// withoutDownQueues keeps the bindings of a queue that the source cannot reach. While a queue's
// node is down, RabbitMQ may list the queue without them.
func (s *session) withoutDownQueues(deletions []change) ([]change, error) {
	var sure, doubtful []change
	var names []string
	for _, c := range deletions {
		if c.on == here && c.binding != nil && c.binding.DestinationType == "queue" {
			doubtful, names = append(doubtful, c), append(names, c.binding.Destination)
		} else {
			sure = append(sure, c)
		}
	}
	counts, err := s.counter.count(names)
	for i, n := range counts {
		if n.exists {
			sure = append(sure, doubtful[i])
		}
	}
	return sure, err
}

// asTable converts RabbitMQ's [] for an empty table to {}.
func asTable(arguments json.RawMessage) json.RawMessage {
	if len(arguments) == 0 || arguments[0] != '{' {
		return json.RawMessage("{}")
	}
	return arguments
}

// create creates an object through the HTTP API, which accepts the arguments as the other broker's
// API returned them. Only AMQP can preserve the types of a binding's arguments.
func (s *session) create(ctx context.Context, c change) error {
	type fields = map[string]any
	side := s.sides[c.on]
	if x := c.exchange; x != nil {
		return side.ask(ctx, http.MethodPut, side.path("exchanges", x.Name),
			fields{"type": x.Type, "durable": x.Durable, "auto_delete": x.AutoDelete, "internal": x.Internal, "arguments": asTable(x.Arguments)}, nil)
	}
	if q := c.queue; q != nil {
		return side.ask(ctx, http.MethodPut, side.path("queues", q.Name),
			fields{"durable": q.Durable, "auto_delete": q.AutoDelete, "arguments": asTable(q.Arguments)}, nil)
	}
	b := c.binding
	if b.Table != nil || needsAMQP.Match(b.Arguments) {
		return s.bindByAMQP(ctx, c.on, b)
	}
	return side.ask(ctx, http.MethodPost, side.bindingsPath(b), fields{"routing_key": b.Key, "arguments": asTable(b.Arguments)}, nil)
}

func (s side) bindingsPath(b *importapi.Binding, more ...string) string {
	kind := "q"
	if b.DestinationType == "exchange" {
		kind = "e"
	}
	return s.path("bindings", append([]string{"e", b.Source, kind, b.Destination}, more...)...)
}

func (s side) unbind(ctx context.Context, b *importapi.Binding) error {
	key := b.PropertiesKey
	if key == "." || key == ".." { // a server would resolve these as parts of the path
		key = strings.Repeat("%2E", len(key))
	}
	return s.remove(ctx, s.bindingsPath(b, key))
}

// delete deletes an object, and lets the broker verify that it is unused. RabbitMQ cannot verify
// that for a quorum queue, so this poll's count is used.
func (s *session) delete(ctx context.Context, c change) error {
	side := s.sides[c.on]
	switch q := c.queue; {
	case c.exchange != nil:
		return side.remove(ctx, side.path("exchanges", c.exchange.Name)+"?if-unused=true")
	case q == nil:
		return side.unbind(ctx, c.binding)
	case q.Type == "quorum" && c.on == there:
		return side.remove(ctx, side.path("queues", q.Name))
	default:
		return side.remove(ctx, fmt.Sprintf("%s?if-unused=true&if-empty=%t", side.path("queues", q.Name), !q.AutoDelete))
	}
}
