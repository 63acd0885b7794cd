package sidebyside

import (
	"bytes"
	"context"
	"net/url"
	"regexp"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/gateway/internal/pump"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A binding must cross before the messages that were published after it, or their answers find no
// queue. The node tells by a stamp whether its bindings have changed, so each batch asks it. The
// source can only list them, which takes too long for each batch. It is asked before the messages
// that may be requests with a new address.

const (
	// orderPatience bounds the wait of a batch. Late bindings are better than messages that stand.
	orderPatience = 10 * time.Second
	// plainAfter is how many broadcasts in a row must follow no new binding before a queue counts as a
	// plain subscription.
	plainAfter = 8
	// envelopeBytes is how much of a body is searched for an address.
	envelopeBytes = 2 << 10
)

// gate lets the pumps of one side share the requests for its bindings.
type gate struct {
	turn chan struct{} // whoever has filled it owns the other fields

	passed time.Time // all bindings from before this have crossed
	stamp  string    // of the node's bindings at that time
	lacks  bool      // the node is too old for stamps
}

// awaitBindings returns when the bindings that the batch may rely on are on the other side.
// replyTos are those of its messages.
func (c *carrier) awaitBindings(batch []*pump.Delivery, replyTos []string) {
	s, arrived := c.s, time.Now()
	ctx, cancel := context.WithTimeout(s.ctx, orderPatience)
	defer cancel()
	if c.from == here {
		if _, isExact := s.pass(ctx, here, arrived, true); isExact {
			return
		}
	}
	needsAll, queues := c.suspect(batch, replyTos)
	switch {
	case needsAll || len(queues) > 1 || len(queues) == 1 && c.from == here:
		hasWaited, _ := s.pass(ctx, c.from, arrived, false)
		s.mu.Lock()
		defer s.mu.Unlock()
		c.q.plainBatches++
		if hasWaited {
			c.q.plainBatches = 0
		}
	case len(queues) == 1:
		var bindings []importapi.Binding
		if source := s.sides[there]; source.get(ctx, source.path("queues", queues[0], "bindings"), &bindings) == nil && s.hasNews(there, bindings) {
			_ = s.awaitLook(ctx) // the looks tell why they fail
		}
	}
}

// pass waits for a look if a side has a binding that the last look has not seen. With byStamp it
// leaves a node alone that has no stamps.
func (s *session) pass(ctx context.Context, w where, arrived time.Time, byStamp bool) (hasWaited, isExact bool) {
	g, side := &s.gates[w], s.sides[w]
	select {
	case g.turn <- struct{}{}:
		defer func() { <-g.turn }()
	case <-ctx.Done():
		return true, true
	}
	if g.passed.After(arrived) || byStamp && g.lacks {
		return false, !g.lacks
	}
	var t importapi.Topology
	var err error
	began := time.Now()
	if w == there {
		err = side.get(ctx, side.path("bindings"), &t.Bindings)
	} else if err = side.get(ctx, side.importPath("topology")+"?bindings_since="+url.QueryEscape(g.stamp), &t); err == nil {
		g.lacks = t.Stamp == ""
	}
	if err != nil { // the looks tell of a side that is away
		return false, true
	}
	if hasWaited = s.hasNews(w, t.Bindings); hasWaited {
		_ = s.awaitLook(ctx) // the looks tell why they fail
	}
	g.passed, g.stamp = began, t.Stamp
	return hasWaited, true
}

// hasNews reports whether the last look has missed one of a side's bindings.
func (s *session) hasNews(w where, bindings []importapi.Binding) bool {
	type id struct{ source, kind, destination, properties string }
	unseen := map[id]bool{}
	for _, b := range bindings {
		if !IsOwn(b.Source) && !IsOwn(b.Destination) && (b.Source != "" || !isServerNamed(b.Destination)) {
			unseen[id{b.Source, b.DestinationType, b.Destination, b.PropertiesKey}] = true
		}
	}
	s.mu.Lock()
	v := s.views[w]
	s.mu.Unlock()
	for i := 0; v != nil && len(unseen) > 0 && i < len(v.bindings); i++ {
		b := &v.bindings[i]
		delete(unseen, id{b.Source, b.DestinationType, b.Destination, b.PropertiesKey})
	}
	return len(unseen) > 0
}

// suspect returns the queues that the batch is the first to name in a reply-to. needsAll says that
// it may name any binding: by a new address in a body, or as a broadcast to a temporary queue,
// which is how control commands travel.
func (c *carrier) suspect(batch []*pump.Delivery, replyTos []string) (needsAll bool, queues []string) {
	addresses := make([][]byte, len(batch))
	for i, m := range batch {
		addresses[i] = addressInBody(m.Body)
	}
	s := c.s
	s.mu.Lock()
	defer s.mu.Unlock()
	isNew := func(address string) bool {
		if len(s.addresses) >= strangersMax {
			clear(s.addresses)
		}
		was := s.addresses[address]
		s.addresses[address] = true
		return !was
	}
	for _, name := range replyTos {
		if !topic.IsReplyName(name) && !IsOwn(name) && isNew(name) {
			queues = append(queues, name)
		}
	}
	isTemporary := c.isAutoDelete || c.q.original != ""
	for i, m := range batch {
		isBroadcast := isTemporary && s.views[c.from].isFanout(string(m.Exchange))
		if addresses[i] != nil && (isBroadcast || isNew(string(addresses[i]))) || isBroadcast && c.q.plainBatches < plainAfter {
			needsAll = true
		}
	}
	return needsAll, queues
}

// isFanout takes an exchange that the view lacks for one.
func (v *view) isFanout(name string) bool {
	if v == nil || isBuiltIn(name) {
		return name == "amq.fanout"
	}
	o, has := v.objects[exchangeItem(name)]
	return !has && !IsOwn(name) || has && o.exchange.Type == "fanout"
}

var addressField = regexp.MustCompile(`"(?:[rR]eply_?[tT]o|[rR]esponse_?[aA]ddress)"\s*:\s*("[^"]*"|\{[^}]*\})`)

// addressInBody returns where a request in JSON wants its answer, as Celery and MassTransit write
// that, or nil.
func addressInBody(body []byte) []byte {
	body = body[:min(len(body), envelopeBytes)]
	if bytes.Contains(body, []byte("eply")) || bytes.Contains(body, []byte("esponse")) {
		if found := addressField.FindSubmatch(body); found != nil {
			return found[1]
		}
	}
	return nil
}
