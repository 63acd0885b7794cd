package sidebyside

import (
	"bytes"
	"context"
	"net/url"
	"regexp"
	"time"

	"github.com/polylog-broker/polylog/gateway/links/pump"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A binding must be mirrored before the messages that were published after it, or their replies
// find no queue. The node has a stamp that shows whether its bindings have changed, so each batch
// checks it. The source can only list its bindings, which is too slow for every batch. It is
// queried only before messages that may be requests with a new reply address.

const (
	// orderPatience limits how long a batch waits. Late bindings are better than stalled messages.
	orderPatience = 10 * time.Second
	// plainAfter is how many consecutive broadcasts must need no new binding before a queue counts as
	// a plain subscription.
	plainAfter = 8
	// envelopeBytes is how much of a body is searched for an address.
	envelopeBytes = 2 << 10
)

// gate lets one broker's pumps share the requests for its bindings.
type gate struct {
	turn chan struct{} // semaphore that guards the other fields

	passed time.Time // all bindings from before this time have been mirrored
	stamp  string    // the stamp of the node's bindings at that time
	lacks  bool      // the node is too old for stamps
}

// awaitBindings waits until the bindings that a batch may rely on exist on the other broker.
// replyTos holds the reply-to addresses of the batch's messages.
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
			_ = s.awaitLook(ctx) // the polls report their own failures
		}
	}
}

// pass waits for a poll if a broker has a binding that the last poll has not seen. With byStamp, it
// skips a node that has no stamps.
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
	if err != nil { // the polls report a broker that is down
		return false, true
	}
	if hasWaited = s.hasNews(w, t.Bindings); hasWaited {
		_ = s.awaitLook(ctx) // the polls report their own failures
	}
	g.passed, g.stamp = began, t.Stamp
	return hasWaited, true
}

// hasNews reports whether a broker has a binding that the last poll has not seen.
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

// suspect returns the queues that this batch is the first to name in a reply-to. needsAll means
// that the batch may rely on any binding. That is the case for a new address in a body, and for a
// broadcast to a temporary queue, which is how control commands travel.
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

// isFanout reports whether an exchange is a fanout. An exchange that the view lacks is assumed to
// be one.
func (v *view) isFanout(name string) bool {
	if v == nil || isBuiltIn(name) {
		return name == "amq.fanout"
	}
	o, has := v.objects[exchangeItem(name)]
	return !has && !IsOwn(name) || has && o.exchange.Type == "fanout"
}

var addressField = regexp.MustCompile(`"(?:[rR]eply_?[tT]o|[rR]esponse_?[aA]ddress)"\s*:\s*("[^"]*"|\{[^}]*\})`)

// addressInBody returns a JSON request's reply address, as in Celery and MassTransit, or nil.
func addressInBody(body []byte) []byte {
	body = body[:min(len(body), envelopeBytes)]
	if bytes.Contains(body, []byte("eply")) || bytes.Contains(body, []byte("esponse")) {
		if found := addressField.FindSubmatch(body); found != nil {
			return found[1]
		}
	}
	return nil
}
