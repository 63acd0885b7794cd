package bench

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// AMQP drives a broker through AMQP 0-9-1, with durable queues and publisher confirms.
type AMQP struct {
	URL       string         // amqp://user:password@host:port/vhost, comma-separated for several nodes; defaults: guest, guest, 5672, /
	Trust     *x509.CertPool // CAs for amqps://; nil means the system's
	Queue     string         // prefix of the queue names
	QueueType string         // sent as x-queue-type if not empty
	Transient bool           // messages are not persistent
	Prefetch  int            // per consumer; 0 means unlimited
	AutoAck   bool           // messages count as acknowledged when the broker sends them
	// Multiple is how many messages a consumer acknowledges with one frame. It acknowledges fewer if
	// no more have arrived. With 1, each message is acknowledged separately.
	Multiple int

	nodes   []amqpNode
	product string // the broker's product name, once known
}

// Check returns an error if the options are invalid.
func (a *AMQP) Check() error {
	a.nodes = nil
	for _, text := range nodesIn(a.URL) {
		n, err := parseAMQPNode(text)
		if err != nil {
			return err
		}
		a.nodes = append(a.nodes, n)
	}
	switch {
	case a.Prefetch < 0 || a.Prefetch > 65535:
		return fmt.Errorf("the prefetch must be from 0 to 65535, not %d", a.Prefetch)
	case a.Multiple < 1:
		return fmt.Errorf("the number of messages per acknowledgement must be at least 1, not %d", a.Multiple)
	case a.Prefetch > 0 && a.Multiple > a.Prefetch:
		return fmt.Errorf("cannot acknowledge %d messages at once with a prefetch of %d", a.Multiple, a.Prefetch)
	}
	return nil
}

// Name implements Broker.
func (a *AMQP) Name() string {
	at := strings.Join(a.Addresses(), ", ")
	if a.product != "" {
		return a.product + " at " + at
	}
	return at
}

// Addresses implements Broker.
func (a *AMQP) Addresses() (all []string) {
	for _, n := range a.nodes {
		all = append(all, n.address)
	}
	return all
}

// amqpProducer publishes with confirms: one goroutine writes, another one reads the confirms.
type amqpProducer struct {
	r      *round
	index  int
	s      *session
	window *window
	// A message consists of its binding's envelope and the body frames. Its stamp overwrites the start
	// of the body.
	envelopes [][]byte
	body      []byte
}

const payloadAt = wire.FrameOverhead - 1

func (a *AMQP) producer(ctx context.Context, r *round, index int) (client, error) {
	s, err := a.dial(ctx, r, producersNode(index, len(a.nodes)))
	if err != nil {
		return nil, err
	}
	if err := s.call(&wire.ConfirmSelect{}, new(wire.ConfirmSelectOk)); err != nil {
		s.conn.Close()
		return nil, err
	}
	p := &amqpProducer{r: r, index: index, s: s, window: newWindow(r.load.Window)}
	p.envelopes = make([][]byte, r.load.envelopes())
	for i := range p.envelopes {
		if p.envelopes[i], err = a.envelope(r, index, i); err != nil {
			s.conn.Close()
			return nil, err
		}
	}
	content := wire.AppendContent(nil, theChannel, nil, noise(r.load.Size), s.frameMax)
	p.body = content[wire.ContentBytes(0, 0, s.frameMax):]
	return p, nil
}

func (p *amqpProducer) ready(context.Context) error { return nil }

func (p *amqpProducer) run(ctx context.Context) error {
	read := make(chan error, 1)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel() // no more confirms will arrive
		read <- p.read()
	}()
	err := p.write(ctx)
	if err == nil && p.window.drain(ctx, p.r.load.Patience) {
		_, err = p.s.conn.Write((&wire.ConnectionClose{ReplyCode: uint16(wire.Success)}).AppendFrame(nil, 0))
	} else {
		p.s.conn.Close()
	}
	if readErr := <-read; readErr != nil && !errors.Is(readErr, net.ErrClosed) {
		return readErr // the read error explains why a write failed
	}
	return err
}

func (p *amqpProducer) write(ctx context.Context) error {
	pace := p.r.pace(p.index)
	longest := len(p.envelopes[len(p.envelopes)-1]) + len(p.body)
	out := make([]byte, 0, max(writeBytes, longest))
	burst := cap(out) / longest
	for {
		capacity := p.window.capacity(ctx)
		if capacity == 0 {
			return nil
		}
		n, at := pace.next(min(capacity, burst))
		if n == 0 {
			return nil
		}
		out = out[:0]
		for range n {
			s := pace.stamp(at)
			out = append(append(out, p.envelopes[p.r.load.envelopeOf(s)]...), p.body...)
			s.put(out[len(out)-len(p.body)+payloadAt:])
			p.window.send(s.at)
		}
		p.r.sent(p.index, pace.sent)
		if _, err := p.s.conn.Write(out); err != nil {
			return err
		}
	}
}

// read processes confirms until the connection ends.
func (p *amqpProducer) read() error {
	var latency Histogram
	defer func() { p.r.measured(&p.r.confirm, &latency) }()
	for {
		m, err := p.s.next()
		if err != nil {
			return err
		}
		tag, multiple, counter := uint64(0), false, &p.r.confirmed
		switch m := m.(type) {
		case *wire.BasicAck:
			tag, multiple = m.DeliveryTag, m.Multiple
		case *wire.BasicNack:
			tag, multiple, counter = m.DeliveryTag, m.Multiple, &p.r.refused
		case *wire.ConnectionCloseOk:
			return nil
		case *wire.ConnectionBlocked, *wire.ConnectionUnblocked:
			continue
		default:
			return fmt.Errorf("the broker sent %v to a producer", m.ID())
		}
		if tag == 0 || tag > p.window.sent.Load() {
			return fmt.Errorf("the broker confirmed message %d, but only messages 1 to %d were sent", tag, p.window.sent.Load())
		}
		first, n := tag-1, 0 // tags count from 1, messages from 0
		if multiple {
			first = p.window.low.Load()
		}
		for i := first; i < tag; i++ {
			at, ok := p.window.settle(i)
			if !ok {
				continue
			}
			n++
			if counter == &p.r.confirmed {
				latency.Add(p.s.heard - at)
				p.r.ledgers[p.index].confirmed.add(i)
			}
		}
		p.r.settled(counter, n, p.s.heard)
		p.window.advance()
	}
}

func (p *amqpProducer) finish(context.Context) error { return nil }
func (p *amqpProducer) close()                       { p.s.conn.Close() }

// amqpConsumer consumes its share of the queues. It sends its acknowledgements when no further
// delivery is waiting.
type amqpConsumer struct {
	r    *round
	a    *AMQP
	s    *session
	tags [][]byte      // consumer tags, which are the numbers of the consumer's queues
	done chan struct{} // closed when run returns

	latency Histogram
	got     int    // messages received since the last report to the round
	last    uint64 // the newest tag
	unacked int    // messages that are not acknowledged yet
}

// queuesOf returns a consumer's queues. If there are fewer consumers than queues, each consumer has
// several.
func (r *round) queuesOf(consumer int) (queues []int) {
	for q := consumer % r.load.Queues; q < r.load.Queues; q += r.load.Consumers {
		queues = append(queues, q)
	}
	return queues
}

func (a *AMQP) consumer(ctx context.Context, r *round, index int) (client, error) {
	s, err := a.dial(ctx, r, consumersNode(index, len(a.nodes)))
	if err != nil {
		return nil, err
	}
	if a.Prefetch > 0 {
		err = s.call(&wire.BasicQos{PrefetchCount: uint16(a.Prefetch)}, new(wire.BasicQosOk))
	}
	c := &amqpConsumer{r: r, a: a, s: s, done: make(chan struct{})}
	for _, q := range r.queuesOf(index) {
		for _, suffix := range r.load.queueSuffixes() {
			tag := []byte(strconv.Itoa(q) + suffix)
			if err == nil {
				err = s.call(&wire.BasicConsume{Queue: a.queue(r, q, suffix), ConsumerTag: tag, NoAck: a.AutoAck}, new(wire.BasicConsumeOk))
			}
			c.tags = append(c.tags, tag)
		}
	}
	if err != nil {
		s.conn.Close()
		return nil, err
	}
	return c, nil
}

func (c *amqpConsumer) ready(context.Context) error { return nil }

func (c *amqpConsumer) run(context.Context) error {
	defer close(c.done)
	c.s.idle = c.settle
	defer func() { c.r.measured(&c.r.arrive, &c.latency) }()
	for cancelled := 0; ; {
		m, err := c.s.next()
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return err
		}
		switch m := m.(type) {
		case *wire.BasicDeliver:
			if err := c.take(m); err != nil {
				return err
			}
		case *wire.BasicCancelOk: // the response to finish
			if cancelled++; cancelled < len(c.tags) {
				break
			}
			c.settle()
			c.s.out = (&wire.ChannelClose{ReplyCode: uint16(wire.Success)}).AppendFrame(c.s.out, theChannel)
		case *wire.ChannelCloseOk: // the broker has now processed all acknowledgements
			return c.s.end()
		case *wire.BasicCancel:
			return errors.New("the broker cancelled the consumer")
		case *wire.ConnectionBlocked, *wire.ConnectionUnblocked:
		default:
			return fmt.Errorf("the broker sent %v to a consumer", m.ID())
		}
	}
}

func (c *amqpConsumer) take(m *wire.BasicDeliver) error {
	if bytes.HasSuffix(m.ConsumerTag, []byte(entranceSuffix)) {
		tag := m.DeliveryTag
		_, err := c.s.body()
		c.s.out = (&wire.BasicReject{DeliveryTag: tag}).AppendFrame(c.s.out, theChannel)
		return err
	}
	queue, err := strconv.Atoi(string(m.ConsumerTag))
	if err != nil || queue < 0 || queue >= c.r.load.Queues {
		return fmt.Errorf("the broker delivered to the unknown consumer %q", m.ConsumerTag)
	}
	body, err := c.s.body()
	if err != nil {
		return err
	}
	c.r.arrivedIn(queue, body, m.Redelivered, c.s.heard, &c.latency)
	c.got++
	c.last = m.DeliveryTag
	if c.a.AutoAck {
		return nil
	}
	if c.unacked++; c.unacked >= c.a.Multiple {
		c.acknowledge()
	}
	return nil
}

// acknowledge appends an ack frame for the unacknowledged messages.
func (c *amqpConsumer) acknowledge() {
	c.s.out = (&wire.BasicAck{DeliveryTag: c.last, Multiple: c.a.Multiple > 1}).AppendFrame(c.s.out, theChannel)
	c.r.acknowledged.Add(int64(c.unacked))
	c.unacked = 0
}

// settle acknowledges and counts the messages received so far. The consumer calls it before it
// waits for more.
func (c *amqpConsumer) settle() {
	if c.unacked > 0 {
		c.acknowledge()
	}
	if c.got > 0 {
		c.r.received(c.got, c.s.heard)
		c.got = 0
	}
}

func (c *amqpConsumer) finish(ctx context.Context) error {
	var out []byte
	for _, tag := range c.tags {
		out = (&wire.BasicCancel{ConsumerTag: tag}).AppendFrame(out, theChannel)
	}
	if _, err := c.s.conn.Write(out); err != nil {
		return err
	}
	limit, cancel := context.WithTimeout(ctx, max(c.r.load.Patience, time.Second))
	defer cancel()
	select {
	case <-c.done:
		return nil
	case <-limit.Done():
		return fmt.Errorf("the broker did not close the channel: %w", limit.Err())
	}
}

func (c *amqpConsumer) close() { c.s.conn.Close() }
