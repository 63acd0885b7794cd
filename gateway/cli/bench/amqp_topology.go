package bench

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

func (a *AMQP) queue(r *round, i int, suffix string) []byte {
	return fmt.Appendf(nil, "%s-%016x-%d%s", a.Queue, r.id, i, suffix)
}

func (a *AMQP) setup(ctx context.Context, r *round) error {
	if err := a.Check(); err != nil {
		return err
	}
	if r.load.Feature == deadLetterFeature && a.AutoAck {
		return errors.New("consumers without acknowledgements cannot reject messages")
	}
	// Some brokers put a queue's leader on the node that declares it, so the nodes take turns.
	for node := range min(len(a.nodes), r.load.Queues) {
		s, err := a.dial(ctx, r, node)
		if err != nil && node > 0 {
			err = errors.Join(err, a.delete(ctx, r, new(int64)))
		}
		if err != nil {
			return err
		}
		a.product = s.product
		for i := node; i < r.load.Queues && err == nil; i += len(a.nodes) {
			err = a.declare(s, r, i)
		}
		if err == nil {
			err = s.end()
		}
		if err != nil {
			s.conn.Close()
			return errors.Join(err, a.delete(ctx, r, new(int64)))
		}
	}
	if err := a.bind(ctx, r); err != nil {
		return errors.Join(err, a.delete(context.WithoutCancel(ctx), r, new(int64)))
	}
	return nil
}

func (a *AMQP) declare(s *session, r *round, queue int) error {
	for _, suffix := range r.load.queueSuffixes() {
		arguments, err := a.queueArguments(r, queue, suffix)
		if err == nil {
			err = s.call(&wire.QueueDeclare{Queue: a.queue(r, queue, suffix), Durable: true, Arguments: arguments}, new(wire.QueueDeclareOk))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (a *AMQP) remove(ctx context.Context, r *round) (left int64, err error) {
	return left, a.delete(ctx, r, &left)
}

// delete deletes the queues and the exchange of a round, and counts the messages that were left.
func (a *AMQP) delete(ctx context.Context, r *round, left *int64) error {
	s, err := a.dial(ctx, r, 0)
	if err != nil {
		return err
	}
	defer s.conn.Close()
	for i := range r.load.Queues {
		for _, suffix := range r.load.queueSuffixes() {
			var ok wire.QueueDeleteOk
			if err := s.call(&wire.QueueDelete{Queue: a.queue(r, i, suffix)}, &ok); err != nil {
				return err
			}
			*left += int64(ok.MessageCount)
		}
	}
	if r.load.Exchange != "" {
		if err := s.call(&wire.ExchangeDelete{Exchange: a.exchange(r)}, new(wire.ExchangeDeleteOk)); err != nil {
			return err
		}
	}
	return s.end()
}

// exchange returns the name of the round's exchange, which is empty for the default one.
func (a *AMQP) exchange(r *round) []byte {
	if r.load.Exchange == "" {
		return nil
	}
	return fmt.Appendf(nil, "%s-%016x", a.Queue, r.id)
}

// bind declares the round's exchange, if it has one, and binds the queues to it.
func (a *AMQP) bind(ctx context.Context, r *round) error {
	if r.load.Exchange == "" {
		return nil
	}
	s, err := a.dial(ctx, r, 0)
	if err != nil {
		return err
	}
	defer s.conn.Close()
	defer context.AfterFunc(ctx, func() { s.conn.Close() })()
	declare := wire.ExchangeDeclare{Exchange: a.exchange(r), Type: []byte(r.load.Exchange), Durable: true}
	if err := s.call(&declare, new(wire.ExchangeDeclareOk)); err != nil {
		return err
	}
	for i := range cmp.Or(r.load.Bindings, r.load.Queues) {
		bind := wire.QueueBind{Queue: a.queue(r, i%r.load.Queues, ""), Exchange: declare.Exchange}
		switch r.load.Exchange {
		case topicExchange:
			bind.RoutingKey = topicPattern(i)
		case headersExchange:
			var b message.TableBuilder
			b.Text("x-match", "all")
			if bind.Arguments, err = shopHeaders(&b, i); err != nil {
				return err
			}
		}
		if err := s.call(&bind, new(wire.QueueBindOk)); err != nil {
			return err
		}
	}
	return s.end()
}

// Each binding stands for a shop. The shops share regions, so a message matches many bindings in
// part and one in full.
const regions = 10

// topicKey returns the routing key that matches a binding.
func topicKey(binding int) []byte {
	return fmt.Appendf(nil, "region%d.shop%d.order.created", binding%regions, binding)
}

// topicPattern returns the pattern of a binding. A third of the patterns are exact, a third contain
// *, and a third contain #.
func topicPattern(binding int) []byte {
	switch binding % 3 {
	case 1:
		return fmt.Appendf(nil, "*.shop%d.order.*", binding)
	case 2:
		return fmt.Appendf(nil, "region%d.shop%d.#", binding%regions, binding)
	}
	return topicKey(binding)
}

// shopHeaders adds the headers that a binding requires to the table.
func shopHeaders(b *message.TableBuilder, binding int) ([]byte, error) {
	b.Text("region", fmt.Sprint("region", binding%regions))
	b.Text("shop", fmt.Sprint("shop", binding))
	t, err := b.Table()
	return t.Bytes(), err
}

// envelope returns the frames before the body of a producer's messages for a binding or a priority:
// basic.publish and the content header.
func (a *AMQP) envelope(r *round, producer, binding int) (frames []byte, err error) {
	publish := wire.BasicPublish{Exchange: a.exchange(r)}
	flags, persistence := message.FlagDeliveryMode, byte(2)
	if a.Transient {
		persistence = 1
	}
	var headers []byte
	switch r.load.Exchange {
	case "":
		suffixes := r.load.queueSuffixes()
		publish.RoutingKey = a.queue(r, producer%r.load.Queues, suffixes[len(suffixes)-1])
	case topicExchange:
		publish.RoutingKey = topicKey(binding)
	case headersExchange:
		flags |= message.FlagHeaders
		if headers, err = shopHeaders(new(message.TableBuilder), binding); err != nil {
			return nil, err
		}
	}
	properties := append(append(binary.BigEndian.AppendUint16(nil, flags), headers...), persistence)
	if r.load.Feature == priorityFeature {
		binary.BigEndian.PutUint16(properties, flags|message.FlagPriority)
		properties = append(properties, byte(binding))
	}
	header := wire.AppendContent(nil, theChannel, properties, nil, frameMaxRequested)
	// The body's size follows class and weight (AMQP 4.2.6.1).
	binary.BigEndian.PutUint64(header[payloadAt+4:], uint64(r.load.Size))
	return append(publish.AppendFrame(nil, theChannel), header...), nil
}
