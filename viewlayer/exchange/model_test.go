package exchange

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// model is a naive router: a list of bindings, each of which is tried for each message. Names of
// queues begin with "q".
type model struct {
	exchanges map[string]modelExchange
	queues    map[string]*topic.Topic
	bindings  []modelBinding
}

type modelExchange struct {
	kind                Type
	durable, autoDelete bool
	alternate           string
}

type modelBinding struct {
	from, to, key string
	arguments     map[string]any
}

func (b modelBinding) equal(o modelBinding) bool {
	return b.from == o.from && b.to == o.to && b.key == o.key && maps.Equal(b.arguments, o.arguments)
}

func (b modelBinding) real(r *rand.Rand) Binding {
	return Binding{"/", b.from, b.to, b.to[0] != 'q', b.key, fields(shuffled(r, b.arguments)...)}
}

func (m *model) has(name string) bool { return m.queues[name] != nil || m.exchanges[name].kind != "" }

func (m *model) inUse(name string) bool {
	return slices.ContainsFunc(m.bindings, func(b modelBinding) bool { return b.from == name })
}

func (m *model) delete(name string) {
	delete(m.exchanges, name)
	delete(m.queues, name)
	m.unbind(func(b modelBinding) bool { return b.from == name || b.to == name })
}

func (m *model) unbind(which func(modelBinding) bool) {
	before := slices.Clone(m.bindings)
	m.bindings = slices.DeleteFunc(m.bindings, which)
	for _, b := range before {
		if m.exchanges[b.from].autoDelete && !m.inUse(b.from) {
			m.delete(b.from)
		}
	}
}

// route marks the exchanges and queues that a message reaches.
func (m *model) route(name string, keys []string, headers map[string]any, reached map[string]bool) {
	if reached[name] || !m.has(name) {
		return
	}
	reached[name] = true
	x, matched := m.exchanges[name], false
	for _, b := range m.bindings {
		if b.from == name && slices.ContainsFunc(keys, func(key string) bool { return b.matches(x.kind, key, headers) }) {
			matched = true
			m.route(b.to, keys, headers, reached)
		}
	}
	if !matched {
		m.route(x.alternate, keys, headers, reached)
	}
}

func (b modelBinding) matches(kind Type, key string, headers map[string]any) bool {
	switch kind {
	case Fanout:
		return true
	case Direct:
		return b.key == key
	case Topic:
		return wordsMatch(words(b.key), words(key))
	}
	mode, _ := b.arguments["x-match"].(string)
	all, some := true, false
	for name, want := range b.arguments {
		if name != "x-match" && (name[0] != 'x' || strings.HasSuffix(mode, "x")) {
			got, ok := headers[name]
			ok = ok && (want == nil || want == got)
			all, some = all && ok, some || ok
		}
	}
	if strings.HasPrefix(mode, "any") {
		return some
	}
	return all
}

func words(key string) []string {
	if key == "" {
		return nil
	}
	return strings.Split(key, ".")
}

func wordsMatch(pattern, key []string) bool {
	switch {
	case len(pattern) == 0:
		return len(key) == 0
	case pattern[0] == "#":
		return wordsMatch(pattern[1:], key) || len(key) > 0 && wordsMatch(pattern, key[1:])
	}
	return len(key) > 0 && (pattern[0] == "*" || pattern[0] == key[0]) && wordsMatch(pattern[1:], key[1:])
}

func pick[T any](r *rand.Rand, of ...T) T { return of[r.IntN(len(of))] }

func randomKey(r *rand.Rand) string {
	key := make([]string, r.IntN(5))
	for i := range key {
		key[i] = pick(r, "a", "a", "b", "", "*", "#")
	}
	return strings.Join(key, ".")
}

func randomHeaders(r *rand.Rand) map[string]any {
	headers := map[string]any{}
	for range r.IntN(4) {
		headers[pick(r, "a", "ab", "c", "x-d")] = pick[any](r, 1, 1, "1", nil)
	}
	return headers
}

func shuffled(r *rand.Rand, table map[string]any) (pairs []any) {
	names := slices.Sorted(maps.Keys(table))
	for _, i := range r.Perm(len(names)) {
		pairs = append(pairs, names[i], table[names[i]])
	}
	return pairs
}

// history applies the same random steps to a router and to the model.
type history struct {
	s  *stand
	m  model
	r  *rand.Rand
	to Route // one for all messages, as in a connection
}

func (h *history) anExchange() string { return fmt.Sprint("x", h.r.IntN(7)) }
func (h *history) aQueue() string     { return fmt.Sprint("q", h.r.IntN(24)) }

func (h *history) agree(err error, wantOK bool) bool {
	if (err == nil) != wantOK {
		h.s.t.Helper()
		h.s.t.Fatalf("the router answers %v; the model succeeds: %v", err, wantOK)
	}
	return wantOK
}

func (h *history) declare() {
	if name := h.aQueue(); !h.m.has(name) {
		h.m.queues[name] = h.s.queue(name)
	}
	name := h.anExchange()
	x := modelExchange{kind: pick(h.r, Direct, Fanout, Topic, Headers), durable: h.r.IntN(4) > 0, autoDelete: h.r.IntN(2) == 0}
	d := Declaration{Namespace: "/", Name: name, Type: x.kind, Durable: x.durable, AutoDelete: x.autoDelete}
	if h.r.IntN(2) == 0 {
		x.alternate = h.anExchange()
		d.Arguments = fields("alternate-exchange", x.alternate)
	}
	if h.agree(h.s.Declare(h.s.t.Context(), d), !h.m.has(name) || h.m.exchanges[name] == x) {
		h.m.exchanges[name] = x
	}
}

func (h *history) bind() {
	b := modelBinding{h.anExchange(), pick(h.r, h.aQueue(), h.aQueue(), h.anExchange()), randomKey(h.r), randomHeaders(h.r)}
	if h.r.IntN(4) > 0 {
		b.arguments["x-match"] = pick(h.r, "all", "any", "all-with-x", "any-with-x")
	}
	if h.r.IntN(8) == 0 && len(h.m.bindings) > 0 {
		b = pick(h.r, h.m.bindings...)
	}
	err := h.s.Bind(h.s.t.Context(), b.real(h.r))
	if h.agree(err, h.m.has(b.from) && h.m.has(b.to)) && !slices.ContainsFunc(h.m.bindings, b.equal) {
		h.m.bindings = append(h.m.bindings, b)
	}
}

func (h *history) unbind() {
	if len(h.m.bindings) == 0 {
		return
	}
	b := pick(h.r, h.m.bindings...)
	if h.r.IntN(4) == 0 {
		b.arguments = randomHeaders(h.r)
	}
	h.s.must(h.s.Unbind(h.s.t.Context(), b.real(h.r)))
	h.m.unbind(b.equal)
}

func (h *history) delete() {
	if q := h.m.queues[h.aQueue()]; q != nil {
		h.s.must(h.s.topics.Delete(h.s.t.Context(), q))
		h.m.delete(q.Name)
	}
	name, ifUnused := h.anExchange(), h.r.IntN(2) == 0
	if h.agree(h.s.Delete(h.s.t.Context(), "/", name, ifUnused), !ifUnused || !h.m.inUse(name)) {
		h.m.delete(name)
	}
}

func (h *history) restart() {
	h.s.restart()
	for name, x := range h.m.exchanges {
		if !x.durable {
			h.m.delete(name)
		}
	}
}

func (h *history) publish() {
	name, keys, headers := h.anExchange(), []string{randomKey(h.r)}, randomHeaders(h.r)
	pairs := shuffled(h.r, headers)
	if h.r.IntN(4) == 0 {
		keys = append(keys, randomKey(h.r), randomKey(h.r))
		pairs = append(pairs, pick(h.r, "CC", "BCC"), keys[1:])
	}
	err := h.s.Route("/", published(name, keys[0], pairs...), &h.to)
	if !h.agree(err, h.m.has(name)) && !errors.As(err, new(*UnknownError)) {
		h.s.t.Fatal(err)
	}
	reached := map[string]bool{}
	h.m.route(name, keys, headers, reached)
	maps.DeleteFunc(reached, func(name string, _ bool) bool { return name[0] != 'q' })
	if got, want := queueNames(&h.to), strings.Join(slices.Sorted(maps.Keys(reached)), " "); got != want {
		h.s.t.Fatalf("%s routes %q %v to %q, want %q\n%v\n%v", name, keys, headers, got, want, h.m.exchanges, h.m.bindings)
	}
}

func TestRoutingMatchesANaiveRouter(t *testing.T) {
	t.Parallel()
	for _, n := range seed.Draw(6) {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			seed.Tell(t, n)
			h := &history{s: newStand(t), r: rand.New(rand.NewPCG(n, 0))}
			h.m = model{exchanges: map[string]modelExchange{}, queues: map[string]*topic.Topic{}}
			// Some histories have few bindings, so that exchanges are auto-deleted, and others many.
			steps := append(slices.Repeat([]func(){h.bind}, 4<<(n%4)), h.declare, h.declare, h.declare, h.unbind, h.unbind, h.delete)
			for i := 1; i <= 900; i++ {
				if pick(h.r, steps...)(); i%400 == 0 {
					h.restart()
				}
				for range 3 {
					h.publish()
				}
				if x, b := h.s.stored(exchangePrefix), h.s.stored(bindingPrefix); x != len(h.m.exchanges) || b != len(h.m.bindings) {
					t.Fatalf("%d exchanges and %d bindings are stored, want %d and %d", x, b, len(h.m.exchanges), len(h.m.bindings))
				}
			}
		})
	}
}
