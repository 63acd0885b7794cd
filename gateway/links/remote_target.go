package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
)

// smallBytes is a message size that every broker accepts.
const smallBytes = 128 << 10

var errNacked = errors.New("the target refuses messages, possibly because of a queue length limit")

const (
	// aloneAfterNack is how many messages are sent one at a time after a refusal, so that none
	// overtakes a refused message.
	aloneAfterNack = 100
	// An exchange refuses a message if one of its queues is full, but its other queues get a copy of
	// each attempt. The delay between attempts therefore grows, within these limits.
	nackPauseMin, nackPauseMax = 250 * time.Millisecond, 5 * time.Minute
)

// pace holds the backoff state for a remote target.
type pace struct {
	alone int // number of messages that must still be sent one at a time
	pause time.Duration
	until time.Time // end of the current pause
}

// remoteTarget publishes with confirms.
//
// A broker refuses some messages by closing the channel. The earlier unconfirmed messages must then
// be resent. A message that might be refused in this way is therefore sent on its own.
type remoteTarget struct {
	*remoteVhost
	a   *attempt
	out *amqpclient.Channel // nil after the remote has closed it

	frames     []byte          // a buffer for the next batch
	largest    int             // size of the largest confirmed message
	exchanges  map[string]bool // the exchanges that have accepted a message
	takesUsers bool            // the remote has accepted another user's user-id
	dropsUsers bool            // the remote has refused another user's user-id
	suspect    *heldMessage    // a message that was refused with another user's user-id, and is retried without it
}

func (s *remoteVhost) target(a *attempt) (target, error) {
	t := &remoteTarget{remoteVhost: s, a: a, largest: smallBytes, exchanges: map[string]bool{}}
	a.closers = append(a.closers, t.drop)
	return t, t.open()
}

func (t *remoteTarget) open() (err error) {
	if t.out != nil {
		return nil
	}
	if t.out, err = t.anchor.Sibling(); err == nil {
		_, err = amqpclient.Call[*wire.ConfirmSelectOk](t.out, &wire.ConfirmSelect{})
	}
	return t.explain(err)
}

func (t *remoteTarget) drop() {
	if t.out != nil {
		t.out.Drop()
		t.out = nil
	}
}

// blocker returns nil, because AMQP reveals a full queue or an alarm only to a publisher.
func (t *remoteTarget) blocker(context.Context) error { return nil }

func (t *remoteTarget) store(ctx context.Context, held []*heldMessage) (int, error) {
	isDone := func(p *heldMessage) bool { return p.isSent || p.isDropped }
	var err error
	if first := held[0]; first.flaw == nil && !isDone(first) {
		err = t.publish(held)
	}
	n := slices.IndexFunc(held, func(p *heldMessage) bool { return !isDone(p) })
	switch {
	case n < 0:
		n = len(held)
	case n == 0 && held[0].flaw != nil:
		return t.a.keep(ctx, held[0], *held[0].flaw, nil)
	case n == 0 && err == nil: // the target has adapted to a refusal, so try again
		return t.store(ctx, held)
	case n == 0:
		return 0, err
	}
	if err := t.a.commit(ctx, held[:n], new(publish.WriteBatch), publish.Plan{}); err != nil {
		return 0, err
	}
	return n, nil
}

// publish sends the first message and some that follow it, and notes their outcomes.
func (t *remoteTarget) publish(held []*heldMessage) error {
	if t.anchor.IsBlocked() {
		return refusal{t.explain(amqpclient.ErrBlocked)}
	}
	if time.Now().Before(t.a.pace.until) {
		return refusal{t.explain(errNacked)}
	}
	if err := t.open(); err != nil {
		return err
	}
	frames := t.frames[:0]
	var sent []*heldMessage
	var published []amqpclient.Sent
	var hasOtherUser bool
	for _, p := range held {
		if p.isSent || p.isDropped || p.flaw != nil {
			continue
		}
		properties, isOthers := t.propertiesOf(p)
		if len(properties) > t.out.PropertiesMax() {
			p.flaw = &flaw{keptTooLarge, fmt.Errorf("the message's headers (%d bytes) exceed the maximum frame size of %s", len(properties), t.at.shown)}
			continue
		}
		goesAlone := t.a.pace.alone > 0 || p == t.suspect || len(p.out.Body) > t.largest || !t.exchanges[string(p.out.Exchange)] || isOthers && !t.takesUsers
		if goesAlone && len(sent) > 0 {
			break
		}
		how := &wire.BasicPublish{Exchange: p.out.Exchange, RoutingKey: p.out.RoutingKey, Mandatory: t.a.keepsUnroutable || t.a.to.queue != ""}
		frames, sent, hasOtherUser = t.out.AppendPublish(frames, how, properties, p.out.Body), append(sent, p), isOthers
		published = append(published, amqpclient.Sent{Exchange: how.Exchange, RoutingKey: how.RoutingKey, Properties: properties, Body: p.out.Body})
		if goesAlone {
			break
		}
	}
	if len(sent) == 0 {
		return nil
	}
	t.a.pace.alone = max(t.a.pace.alone-1, 0)
	err := t.out.SendFrames(frames)
	if cap(frames) <= 2*t.a.share() {
		t.frames = frames
	}
	if err == nil {
		err = t.awaitConfirms(sent, published)
	}
	if first := sent[0]; first.isSent {
		t.largest, t.exchanges[string(first.out.Exchange)] = max(t.largest, len(first.out.Body)), true
		t.a.pace.pause = 0
		t.dropsUsers, t.suspect = t.dropsUsers || first == t.suspect, nil
		t.takesUsers = t.takesUsers || len(sent) == 1 && hasOtherUser
	}
	if errors.Is(err, errNacked) {
		p := &t.a.pace
		p.alone = aloneAfterNack
		if t.a.to.queue == "" {
			p.pause = min(max(2*p.pause, nackPauseMin), nackPauseMax)
			p.until = time.Now().Add(p.pause)
		}
		return refusal{t.explain(err)}
	}
	if codeOf(err) != 0 {
		return t.learn(sent, hasOtherUser, err)
	}
	return t.explain(err)
}

// learn works out why the remote closed the channel, and adapts to it. It returns nil if the link
// can continue.
func (t *remoteTarget) learn(sent []*heldMessage, hasOtherUser bool, why error) error {
	t.drop()
	switch code := codeOf(why); {
	case code == wire.AccessRefused:
		t.a.pace.alone = max(t.a.pace.alone, 1)
		return refusal{t.explain(why)}
	case code != wire.PreconditionFailed && (code != wire.NotFound || t.a.to.exchange != nil):
		return t.explain(why)
	case len(sent) > 1:
		t.a.pace.alone = len(sent)
	case code == wire.PreconditionFailed && hasOtherUser:
		t.suspect = sent[0]
	case len(sent[0].out.Body) > t.largest && code == wire.PreconditionFailed:
		sent[0].flaw = &flaw{keptTooLarge, t.explain(why)}
	default:
		sent[0].flaw = &flaw{keptRefused, t.explain(why)}
	}
	return nil
}

// propertiesOf returns the properties to send, and whether they have the user-id of another user.
func (t *remoteTarget) propertiesOf(p *heldMessage) (raw []byte, isOthers bool) {
	raw = message.WithoutSections(p.out.Properties)
	if len(raw) < 2 {
		return []byte{0, 0}, false
	}
	var props message.Properties
	if props.Parse(raw) != nil || !props.Has(message.FlagUserID) || string(props.UserID) == t.at.user {
		return raw, false
	}
	if !t.dropsUsers && p != t.suspect {
		return raw, true
	}
	props.Flags &^= message.FlagUserID
	raw, _ = props.AppendTo(nil) // the properties were valid with the user-id
	return raw, false
}

// awaitConfirms waits for the confirms. It never gives up on a live connection, because the remote
// may still accept the messages.
func (t *remoteTarget) awaitConfirms(held []*heldMessage, sent []amqpclient.Sent) error {
	err := t.out.AwaitConfirms(sent, func() (amqpclient.Event, error) { return t.out.Next(nil) })
	var refused error
	for i, p := range held {
		switch outcome := sent[i].Outcome; {
		case outcome == amqpclient.Returned && t.a.to.queue != "":
			refused = fmt.Errorf("the queue '%s' is gone", t.a.to.queue)
		case outcome == amqpclient.Returned:
			p.flaw = &flaw{keptUnroutable, errUnroutable}
		case outcome == amqpclient.Taken:
			p.isSent = true
		case outcome == amqpclient.Nacked && refused == nil:
			refused = errNacked
		}
	}
	return cmp.Or(err, refused)
}
