package sidebyside

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"math"
	"net/http"
	"time"

	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
	"github.com/polylog-broker/polylog/gateway/links/pump"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

var errReturned = errors.New("the source has no such queue")

// isGone reports whether a queue was deleted, which the next poll will show.
func isGone(err error) bool {
	e, isClosed := errors.AsType[*amqpclient.CloseError](err)
	return isClosed && e.Code == wire.NotFound || statusOf(err) == http.StatusNotFound || errors.Is(err, errReturned)
}

// nodeQueue is a target that stores messages through the node's import route. The node accepts
// everything that it is sent and reports its remaining capacity, so no message returns to the
// source because of a length limit.
type nodeQueue struct {
	node side
	q    *queue
	// isQuorum is the type of the queue at the source.
	isQuorum bool
	left     *int64 // the node's last reported capacity; nil if there is no limit
	// open is a request that got no response. Its retry has the same token, to avoid duplicates.
	open []byte
}

func (t *nodeQueue) request(messages []*pump.Delivery) []byte {
	in := importapi.Messages{Queue: cmp.Or(t.q.original, t.q.topic, t.q.name), Token: make([]byte, 16), Taken: true, ForClient: t.q.original != ""}
	in.ForTopic = t.q.isRelay()
	rand.Read(in.Token)
	for _, m := range messages {
		restored := withoutProxyQueue(withoutIngress(m.Message), t.q)
		if (in.ForTopic || in.ForClient) && t.isQuorum {
			restored = withoutCounters(restored)
		}
		in.Messages = append(in.Messages, restored)
	}
	return in.Encode()
}

func (t *nodeQueue) post(ctx context.Context, request []byte) (stored int, err error) {
	var answer importapi.Stored
	if err := t.node.ask(ctx, http.MethodPost, t.node.importPath("messages"), request, &answer); err != nil {
		return 0, err
	}
	t.left = answer.FreeSpace
	return answer.Messages, nil
}

func (t *nodeQueue) Store(ctx context.Context, messages []*pump.Delivery) (isOpen bool, err error) {
	if t.open == nil {
		t.open = t.request(messages)
	}
	stored, err := t.post(ctx, t.open)
	if err != nil && !isRefusal(err) {
		return true, err
	}
	switch t.open = nil; {
	case isGone(err) && t.q.original != "": // the proxy queue's client has disconnected
		stored, err = len(messages), nil
		t.q.dropped.Add(int64(stored))
	case statusOf(err) == http.StatusBadRequest && len(messages) == 1:
		err = fatal{Err: err}
	case err == nil && stored <= 0:
		err = pump.ErrFull
	}
	for _, m := range messages[:min(max(stored, 0), len(messages))] {
		m.IsStored = true
	}
	return false, err
}

func (t *nodeQueue) FreeSpace(ctx context.Context, ask bool) (_ int, err error) {
	if ask && (t.q.original == "" || t.left != nil) {
		_, err = t.post(ctx, t.request(nil))
	}
	if t.left == nil {
		return math.MaxInt, err
	}
	return int(*t.left), err
}

func (t *nodeQueue) Close() {}

// sourceQueue is a target that stores messages by publishing with confirms.
type sourceQueue struct {
	s           *session
	q           *queue
	noteBlocked func()

	out       *amqpclient.Channel // nil until it is needed, and after a failure
	stopAbort func() bool
	ingresses map[string]bool // the ingress exchanges that were declared on out
	isOpen    map[string]bool // cached results of mayStandFor
}

func (t *sourceQueue) FreeSpace(context.Context, bool) (int, error) { return math.MaxInt, nil }

func (t *sourceQueue) open(ctx context.Context) (err error) {
	if t.out != nil && t.out.IsBlocked() { // unsent messages can still be requeued
		return amqpclient.ErrBlocked
	}
	if t.out != nil {
		return nil
	}
	if t.out, err = t.s.publishing.Open(ctx, t.s.name); err != nil {
		return err
	}
	t.stopAbort, t.ingresses = context.AfterFunc(ctx, t.out.Abort), map[string]bool{}
	t.isOpen = map[string]bool{}
	return t.call(&wire.ConfirmSelect{})
}

// call sends a request, and waits for the response for as long as an alarm lasts.
func (t *sourceQueue) call(request wire.Method) error {
	if err := t.out.Send(request); err != nil {
		return err
	}
	_, err := t.next()
	return err
}

// next reads the next event. It never gives up on a live connection, because the source may still
// accept the messages that were sent.
func (t *sourceQueue) next() (amqpclient.Event, error) {
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for {
		if e, err := t.out.Next(ticker.C); e.Method != nil || err != nil {
			return e, err
		}
		if t.out.IsBlocked() {
			t.noteBlocked()
		}
	}
}

// Close closes the channel without waiting, because a resource alarm can block the connection for
// all its channels.
func (t *sourceQueue) Close() {
	if out, stopAbort := t.out, t.stopAbort; out != nil {
		t.out = nil
		t.s.pumps.Go(func() {
			if !out.IsBlocked() {
				_ = out.Close() // the channel has no unconfirmed messages, or has failed
			}
			out.Drop()
			stopAbort()
		})
	}
}

// Store publishes messages, and waits until their outcome is known. The source has no deduplication
// tokens, so a publish without a confirm can only be repeated.
func (t *sourceQueue) Store(ctx context.Context, messages []*pump.Delivery) (isOpen bool, err error) {
	if err = t.open(ctx); err == nil {
		err = t.checkCapacity()
	}
	if err == nil {
		err = t.publish(ctx, messages)
	}
	if err != nil && !errors.Is(err, errNacked) && !errors.Is(err, errNoImpersonator) {
		t.Close()
	}
	return false, err
}

var (
	errNacked         = errors.New("the source refuses them, as it does at a length limit")
	errNoImpersonator = errors.New("a message has another user's user-id; give this command's user the tag impersonator at the source")
)

func (t *sourceQueue) publish(ctx context.Context, messages []*pump.Delivery) error {
	var frames []byte
	var sent []amqpclient.Sent
	var refusal error
	for i, m := range messages {
		a := t.address(ctx, m.Message)
		if a.userID != "" && a.userID != t.s.There.Dialer.User && !t.s.impersonates {
			messages, refusal = messages[:i], errNoImpersonator
			break
		}
		if a.exchange != "" {
			if err := t.declareIngress(a.exchange); err != nil {
				return err
			}
		}
		// RabbitMQ returns a mandatory direct reply although it has delivered it.
		how := &wire.BasicPublish{Exchange: []byte(a.exchange), RoutingKey: a.key, Mandatory: !topic.IsReplyName(t.q.original)}
		frames = t.out.AppendPublish(frames, how, a.properties, m.Body)
		sent = append(sent, amqpclient.Sent{Exchange: how.Exchange, RoutingKey: how.RoutingKey, Properties: a.properties, Body: m.Body})
	}
	if err := t.out.SendFrames(frames); err != nil {
		return err
	}
	nacked, err := t.awaitConfirms(messages, sent)
	if err == nil && len(nacked) > 0 && !t.noteSpilled(ctx, nacked) {
		return errNacked
	}
	return cmp.Or(err, refusal)
}

func (t *sourceQueue) address(ctx context.Context, m importapi.Message) address {
	if t.q.original == "" {
		return addressShared(m, t.q.name, t.mayStandFor(ctx, string(m.Exchange)))
	}
	m = withoutProxyQueue(m, t.q)
	t.s.mu.Lock()
	isTaken := t.s.views[there] == nil || t.s.views[there].classes[string(m.RoutingKey)] != absent
	t.s.mu.Unlock()
	return addressPrivate(m, t.q.original, isTaken)
}

// awaitConfirms marks the messages that the source has confirmed and not returned.
func (t *sourceQueue) awaitConfirms(messages []*pump.Delivery, sent []amqpclient.Sent) (nacked []*pump.Delivery, refusal error) {
	err := t.out.AwaitConfirms(sent, t.next)
	for i, m := range messages {
		switch outcome := sent[i].Outcome; {
		case outcome == amqpclient.Returned && t.q.original != "": // the proxy queue's client has disconnected
			m.IsStored = true
			t.q.dropped.Add(1)
		case outcome == amqpclient.Returned:
			refusal = errReturned
		case outcome == amqpclient.Taken:
			m.IsStored = true
		case outcome == amqpclient.Nacked:
			nacked = append(nacked, m)
		}
	}
	return nacked, cmp.Or(err, refusal)
}
