package outboxamqp

import (
	"context"
	"errors"
	"fmt"
	"sync"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/outbox"
)

// SenderOptions configure a Sender.
type SenderOptions struct {
	// DropUnroutable counts a message that reaches no queue as sent. That suits events which may
	// have no subscriber. By default such a message is refused, and so retried.
	DropUnroutable bool
}

// Sender publishes persistent messages with publisher confirms. It is an [outbox.Sender].
//
// A message is refused if the broker returns it as unroutable, answers it with basic.nack, or
// closes the channel over it, as for a missing exchange or a body that is too large.
//
// The headers content-type, content-encoding, correlation-id, reply-to, type and app-id become the
// properties of those names. The headers x-priority and x-message-ttl stay, and also set the
// properties priority and expiration.
type Sender struct {
	broker Broker
	opts   SenderOptions

	mu        sync.Mutex
	turn      int // counts connections, to pick the next node
	conn      *connection
	ch        *amqp.Channel
	returns   chan amqp.Return
	closes    chan *amqp.Error
	exchanges map[string]bool // those that were seen to exist since the channel was opened
}

// NewSender returns a sender, which connects when it is first used.
func NewSender(broker Broker, opts SenderOptions) (*Sender, error) {
	if err := broker.check(); err != nil {
		return nil, err
	}
	return &Sender{broker: broker, opts: opts}, nil
}

// Close closes the connection. Call it after the relay has returned.
func (s *Sender) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.disconnect()
}

func (s *Sender) disconnect() {
	if s.conn != nil {
		s.conn.close()
		s.conn, s.ch = nil, nil
	}
}

// inFlight bounds the unconfirmed messages, so that all their returns fit a buffer.
const inFlight = 1024

// pending is a message with the place for its result, which is errUnanswered at first.
type pending struct {
	*outbox.Message
	result *error
}

var errUnanswered = errors.New("the broker has not answered")

// Send implements [outbox.Sender].
func (s *Sender) Send(ctx context.Context, messages []outbox.Message) []error {
	s.mu.Lock()
	defer s.mu.Unlock()
	results := make([]error, len(messages))
	all := make([]pending, len(messages))
	for i := range messages {
		results[i], all[i] = errUnanswered, pending{&messages[i], &results[i]}
	}
	if err := s.send(ctx, all); err != nil {
		s.disconnect()
		if ctx.Err() != nil {
			err = fmt.Errorf("%w: %w", errUnanswered, ctx.Err())
		}
		for _, p := range unanswered(all) {
			*p.result = err
		}
	}
	return results
}

func unanswered(all []pending) (open []pending) {
	for _, p := range all {
		if *p.result == errUnanswered {
			open = append(open, p)
		}
	}
	return open
}

// send gets an answer for each message, or returns an outage.
func (s *Sender) send(ctx context.Context, all []pending) error {
	if s.conn == nil || s.conn.IsClosed() {
		s.disconnect()
		s.turn++
		conn, err := s.broker.dial(ctx, s.turn-1)
		if err != nil {
			return err
		}
		s.conn = conn
	}
	defer context.AfterFunc(ctx, s.conn.abort)()
	if err := s.screen(all); err != nil {
		return err
	}
	// A broker that closes the channel does not say over which message. The unanswered messages
	// then go one at a time until that message is found.
	size := inFlight
	for open := unanswered(all); len(open) > 0; {
		group := open[:min(size, len(open))]
		err := s.publish(group)
		switch {
		case err == nil:
			open = open[len(group):]
		case !isChannelError(err):
			return err
		case len(group) == 1:
			*group[0].result = fmt.Errorf("%w: %w", outbox.ErrRefused, err)
			open, size = open[1:], inFlight
		default:
			open, size = unanswered(open), 1
		}
	}
	return nil
}

// isChannelError reports whether the broker has closed the channel and kept the connection.
func isChannelError(err error) bool {
	e, ok := errors.AsType[*amqp.Error](err)
	return ok && e.Server && e.Recover
}

// open opens a channel in confirm mode, unless one is open.
func (s *Sender) open() error {
	if s.ch != nil && !s.ch.IsClosed() {
		return nil
	}
	ch, err := s.conn.Channel()
	if err != nil {
		return err
	}
	s.ch, s.exchanges = ch, map[string]bool{"": true}
	s.returns = ch.NotifyReturn(make(chan amqp.Return, inFlight))
	s.closes = ch.NotifyClose(make(chan *amqp.Error, 1))
	return ch.Confirm(false)
}

// screen refuses messages that would close the channel or the connection. A closed channel drops
// the confirms of other messages, which would then be sent twice.
func (s *Sender) screen(all []pending) error {
	missing := map[string]error{}
	for _, p := range all {
		if frame := s.conn.Config.FrameSize; frame > 0 && headerSize(p.Message) > frame {
			*p.result = fmt.Errorf("%w: the headers do not fit a frame of %d bytes", outbox.ErrRefused, frame)
			continue
		}
		if _, asked := missing[p.Exchange]; !asked {
			if err := s.open(); err != nil {
				return err
			}
			missing[p.Exchange] = nil
			if s.exchanges[p.Exchange] {
				continue
			}
			err := s.ask(p.Exchange)
			if e, ok := errors.AsType[*amqp.Error](err); ok && e.Code == amqp.NotFound {
				missing[p.Exchange] = fmt.Errorf("%w: %w", outbox.ErrRefused, err)
			} else if err == nil {
				s.exchanges[p.Exchange] = true
			} else if !isChannelError(err) { // a user may be allowed to publish but not to ask
				return err
			}
		}
		if err := missing[p.Exchange]; err != nil {
			*p.result = err
		}
	}
	return nil
}

// ask asks whether an exchange exists. If it does not, the broker closes the channel.
func (s *Sender) ask(exchange string) error {
	return s.ch.ExchangeDeclarePassive(exchange, amqp.ExchangeDirect, true, false, false, false, nil)
}

// publish sends messages and notes the answers. If the channel closes, it returns the reason.
func (s *Sender) publish(group []pending) error {
	if err := s.open(); err != nil {
		return err
	}
	confirms := make([]*amqp.DeferredConfirmation, 0, len(group))
	var failed error
	for _, p := range group {
		c, err := s.ch.PublishWithDeferredConfirm(p.Exchange, p.Topic, !s.opts.DropUnroutable, false, publishing(p.Message))
		failed = err
		if err != nil {
			break
		}
		confirms = append(confirms, c)
	}
	var nacked []pending
	for i, c := range confirms {
		if c.Wait() {
			*group[i].result = nil
		} else {
			nacked = append(nacked, group[i])
		}
	}
	s.noteReturns(group)

	// The client also reports a nack for each message that was open when the channel closed.
	if s.ch.IsClosed() {
		if reason := <-s.closes; reason != nil {
			return reason
		}
		return amqp.ErrClosed
	}
	if failed != nil {
		return failed
	}
	if len(nacked) > 0 {
		// A Polylog node without a majority nacks too, which is an outage. Such a node answers a
		// synchronous method by closing the connection.
		if err := s.ask("amq.direct"); err != nil && !isChannelError(err) {
			return err
		}
	}
	for _, p := range nacked {
		*p.result = fmt.Errorf("%w: the broker answered basic.nack, as it does for a full queue", outbox.ErrRefused)
	}
	return nil
}

// noteReturns refuses the messages that came back. A return arrives before its message's confirm.
func (s *Sender) noteReturns(group []pending) {
	type identity struct{ id, exchange, key string }
	returned := map[identity]error{}
	for len(s.returns) > 0 {
		r := <-s.returns
		returned[identity{r.MessageId, r.Exchange, r.RoutingKey}] =
			fmt.Errorf("%w: no queue takes the message (%d %s)", outbox.ErrRefused, r.ReplyCode, r.ReplyText)
	}
	for _, p := range group {
		if err := returned[identity{p.ID, p.Exchange, p.Topic}]; err != nil {
			*p.result = err
		}
	}
}
