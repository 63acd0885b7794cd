package sidebyside

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A private queue cannot be declared on the other broker under its own name, so it gets a proxy
// queue there. The proxy queue has the queue's bindings, replaces it in a reply-to, and forwards to
// it.

const (
	// proxyQueueExpiry is how long a proxy queue outlives the importer.
	proxyQueueExpiry = 10 * time.Minute
	// probeEvery is how often the source is asked whether a caller still waits for direct replies.
	probeEvery = 5 * time.Second
	// proxyQueuesMax limits the proxy queues on one broker, and strangersMax the cached reply
	// addresses that are not queues.
	proxyQueuesMax, strangersMax = 20_000, 10_000
)

// replyAddress returns the reply-to that a message needs on the other broker. It clears mayLook
// after a poll, because that poll also covers the other messages that have arrived so far.
func (s *session) replyAddress(ctx context.Context, from where, name string, mayLook *bool) (string, error) {
	if original, isProxyQueue := originalOf(name); isProxyQueue {
		return original, nil
	}
	class, isKnown := s.classOfReply(from, name, !*mayLook)
	if !isKnown {
		if err := s.awaitLook(ctx); err != nil {
			return "", err
		}
		*mayLook = false
		class, _ = s.classOfReply(from, name, true)
	}
	if class != private || len(proxyQueueName(name)) > nameMax {
		return name, nil
	}
	return proxyQueueName(name), s.ensureProxyQueue(s.grace, from.other(), name)
}

// classOfReply classifies a reply address. A name is unknown if it may be a queue that is newer
// than the last poll.
func (s *session) classOfReply(w where, name string, hasLooked bool) (_ class, isKnown bool) {
	if isServerNamed(name) {
		return private, true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.views[w] != nil && s.views[w].classes[name] != absent {
		return s.views[w].classes[name], true
	}
	if hasLooked {
		if len(s.strangers) >= strangersMax {
			clear(s.strangers)
		}
		s.strangers[name] = true
	}
	return absent, s.strangers[name]
}

// ensureProxyQueue declares the proxy queue of the other broker's queue, and starts its pump.
func (s *session) ensureProxyQueue(ctx context.Context, on where, original string) error {
	name := proxyQueueName(original)
	s.mu.Lock()
	q, proxyQueues := s.proxyQueues[on][name], len(s.proxyQueues[on])
	if q != nil {
		q.active = time.Now()
	}
	s.mu.Unlock()
	switch {
	case q != nil:
		return nil
	case proxyQueues >= proxyQueuesMax:
		return fmt.Errorf("%d temporary queues are already mirrored", proxyQueues)
	}
	isQuorum, err := s.declareProxyQueue(ctx, on, name)
	if err != nil {
		return fmt.Errorf("declaring the queue '%s' %v: %w", name, on, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.steerPump(s.addProxyQueue(on, name, isQuorum))
	return nil
}

func (s *session) declareProxyQueue(ctx context.Context, on where, name string) (isQuorum bool, err error) {
	if on == there {
		if isQuorum, err = s.declareQuorumProxyQueue(ctx, name); isQuorum || err != nil {
			return isQuorum, err
		}
	}
	ch, err := s.declaring[on].Open(ctx, s.name)
	if err != nil {
		return false, err
	}
	defer ch.Drop()
	var b message.TableBuilder
	b.Int64("x-expires", proxyQueueExpiry.Milliseconds())
	b.Text("x-queue-type", "classic")
	arguments, _ := b.Table() // the table is well formed
	_, err = amqpclient.Call[*wire.QueueDeclareOk](ch, &wire.QueueDeclare{Queue: []byte(name), Durable: true, Arguments: arguments.Bytes()})
	return false, err
}

func (s *session) addProxyQueue(on where, name string, isQuorum bool) *queue {
	if s.proxyQueues[on][name] == nil {
		original, _ := originalOf(name)
		s.proxyQueues[on][name] = &queue{name: name, original: original, tally: &s.temporary, flow: flow{true, on}, counted: time.Now(), active: time.Now()}
	}
	s.proxyQueues[on][name].isQuorum = isQuorum
	return s.proxyQueues[on][name]
}

// proxyQueueBindings returns the bindings that a proxy queue needs for one binding of its original.
// A server may reply to an exchange with the reply-to in the routing key, so a key with the
// original's name needs a counterpart with the proxy queue's.
func proxyQueueBindings(b importapi.Binding) []importapi.Binding {
	original := b.Destination
	b.Destination = proxyQueueName(original)
	alias := b
	alias.Key = strings.ReplaceAll(b.Key, original, b.Destination)
	if wild := strings.IndexAny(b.Key, "*#"); alias.Key == b.Key && wild > 0 && strings.HasPrefix(original, b.Key[:wild]) {
		alias.Key = b.Destination
	}
	if alias.Key == b.Key || len(alias.Key) > nameMax {
		return []importapi.Binding{b}
	}
	return []importapi.Binding{b, alias}
}

// bindProxyQueue binds a proxy queue, on behalf of the mirror.
func (s *session) bindProxyQueue(ctx context.Context, c change) error {
	if len(c.binding.Destination) > nameMax {
		return declined{errors.New("the name of an exclusive queue is too long to be mirrored, so it gets only its own broker's messages")}
	}
	original, _ := originalOf(c.binding.Destination)
	if err := s.ensureProxyQueue(ctx, c.on, original); err != nil {
		return declined{err}
	}
	return s.create(ctx, c)
}

// adoptProxyQueues takes over the proxy queues of an earlier session, and forgets those that were
// deleted.
func (s *session) adoptProxyQueues(views [2]*view) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range bothSides {
		for name, c := range views[w].classes {
			if c == proxyQueue {
				s.addProxyQueue(w, name, views[w].queues[name].Type == "quorum")
			}
		}
		for name, q := range s.proxyQueues[w] {
			if views[w].classes[name] != proxyQueue && q.counted.Before(views[w].began) && q.pump == nil {
				delete(s.proxyQueues[w], name)
			}
		}
	}
}

// endProxyQueues deletes the proxy queues whose originals were missing in two polls.
func (s *session) endProxyQueues(ctx context.Context, views [2]*view) error {
	waits, err := s.probeCallers()
	if err != nil {
		return err
	}
	var ended [2][]string
	s.mu.Lock()
	for _, w := range bothSides {
		v := views[w.other()]
		for name, q := range s.proxyQueues[w] {
			isAlive, isKnown := v.classes[q.original] == private, true
			if w == here && topic.IsReplyName(q.original) {
				isAlive, isKnown = waits[q]
			}
			switch {
			case !isKnown, views[w].outage(name) != "":
			case isAlive || !q.active.Before(v.began):
				q.gone, q.flow.isOn = time.Time{}, true
			case w == here && !s.stability.trusts(""):
			case q.gone.IsZero():
				q.gone = time.Now()
			case time.Since(q.gone) < goneAfter:
			case q.pump != nil:
				q.flow.isOn = false
			default:
				ended[w] = append(ended[w], name)
				delete(s.proxyQueues[w], name)
			}
		}
	}
	s.mu.Unlock()
	for _, w := range bothSides {
		err = cmp.Or(err, s.sides[w].removeAll(ctx, "queues", ended[w]))
	}
	return err
}

// probeCallers asks the source which callers still wait for direct replies, which no list shows.
func (s *session) probeCallers() (waits map[*queue]bool, err error) {
	var asked []*queue
	var names []string
	waits = map[*queue]bool{}
	s.mu.Lock()
	for _, q := range s.proxyQueues[here] {
		switch {
		case !topic.IsReplyName(q.original):
		case !q.flow.isOn:
			waits[q] = false
		case !q.gone.IsZero() || time.Since(q.probed) > probeEvery:
			q.probed, asked, names = time.Now(), append(asked, q), append(names, q.original)
		}
	}
	s.mu.Unlock()
	counts, err := s.counter.count(names)
	for i, n := range counts {
		waits[asked[i]] = n.consumers > 0 || n.isUnknown
	}
	return waits, err
}
