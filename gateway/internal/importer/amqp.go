package importer

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// The source is read with the broker's own codec, because client libraries decode the properties:
// they lose the order of headers, and cannot tell an absent priority from priority 0.

const (
	onlyChannel = 1
	frameMax    = 128 << 10
)

// amqpConn is a connection to the source with one channel. It belongs to one goroutine.
type amqpConn struct {
	conn   net.Conn
	events chan amqpEvent
	closed chan struct{}
	err    error // why events was closed

	consumers int // how many it has started
	prefetch  int // of the last one
	// These are the delivery tags up to which the node has the messages, and the source knows it.
	stored, acknowledged uint64
	unwanted             []uint64 // the tags of deliveries that are not stored, and go back
}

// amqpEvent is a method of the source, and the content of a delivery.
type amqpEvent struct {
	method  wire.Method
	content importapi.Message
	size    uint64 // of the body; the content has none if it is over record.MaxBatchSize
}

func (r *RabbitMQ) dial(ctx context.Context, vhost string) (*amqpConn, error) {
	conn, err := dial(ctx, r.AMQP, r.AMQPTLS)
	if err == nil {
		c := &amqpConn{conn: conn, events: make(chan amqpEvent), closed: make(chan struct{})}
		go c.read()
		defer context.AfterFunc(ctx, func() { conn.Close() })()
		if err = c.open(r, vhost); err == nil {
			return c, nil
		}
		c.drop()
	}
	return nil, fmt.Errorf("connecting to vhost %q at %s: %w", vhost, r.AMQP, err)
}

func (c *amqpConn) open(r *RabbitMQ, vhost string) error {
	var b message.TableBuilder
	b.Text("connection_name", "polylog import")
	b.OpenTable("capabilities")
	b.Bool("consumer_cancel_notify", true)
	b.Bool("authentication_failure_close", true)
	b.Close()
	properties, _ := b.Table() // it is well formed
	if _, err := c.conn.Write([]byte(wire.Header0091)); err != nil {
		return err
	}
	start, err := answerOf[*wire.ConnectionStart](c, 0, nil)
	if err != nil {
		return err
	}
	// Another broker must not get the password. Polylog itself may have taken the port of a stopped
	// source.
	if server, _, _ := message.ParseTable(start.ServerProperties); !r.source.isServer(server) { // an unreadable table is empty
		return fmt.Errorf("that is not the broker of %s", r.Management)
	}
	tune, err := answerOf[*wire.ConnectionTune](c, 0, &wire.ConnectionStartOk{
		ClientProperties: properties.Bytes(), Mechanism: []byte("PLAIN"), Response: []byte("\x00" + r.User + "\x00" + r.Password), Locale: []byte("en_US"),
	})
	if err != nil {
		return err
	}
	// Without heartbeats the connection outlasts a long wait for the node. An idle consumer asks for
	// its queue's length instead, which shows whether the source lives.
	if err := c.send(0, &wire.ConnectionTuneOk{ChannelMax: onlyChannel, FrameMax: min(cmp.Or(tune.FrameMax, frameMax), frameMax)}); err != nil {
		return err
	}
	if _, err := answerOf[*wire.ConnectionOpenOk](c, 0, &wire.ConnectionOpen{VirtualHost: []byte(vhost)}); isLasting(err) {
		return local{err} // the source refuses this vhost, and may admit the user to others
	} else if err != nil {
		return err
	}
	_, err = answerOf[*wire.ChannelOpenOk](c, onlyChannel, &wire.ChannelOpen{})
	return err
}

func (c *amqpConn) send(channel uint16, m wire.Method) error {
	if err := c.conn.SetWriteDeadline(time.Now().Add(answerTimeout)); err != nil {
		return err
	}
	_, err := c.conn.Write(m.AppendFrame(nil, channel))
	return err
}

var errSilent = errors.New("the source does not answer")

// answerOf sends a request, unless that is nil, and waits for a method of the type M. It drops the
// deliveries before it, which the source requeues when the connection ends.
func answerOf[M wire.Method](c *amqpConn, channel uint16, request wire.Method) (answer M, err error) {
	if request != nil {
		if err := c.send(channel, request); err != nil {
			return answer, err
		}
	}
	for late := time.After(answerTimeout); ; {
		select {
		case e, open := <-c.events:
			if !open {
				return answer, c.err
			}
			if answer, is := e.method.(M); is {
				return answer, nil
			}
		case <-late:
			return answer, errSilent
		}
	}
}

func askLength(queue string) wire.Method {
	return &wire.QueueDeclare{Queue: []byte(queue), Passive: true}
}

// consume starts the connection's consumer. The arguments are a field table as on the wire.
func (c *amqpConn) consume(queue string, prefetch int, arguments message.Table) error {
	if _, err := answerOf[*wire.BasicQosOk](c, onlyChannel, &wire.BasicQos{PrefetchCount: uint16(prefetch)}); err != nil {
		return err
	}
	c.consumers, c.prefetch = c.consumers+1, prefetch
	// A delivery that overtook consume-ok would be dropped by answerOf, so no answer is asked for.
	return c.send(onlyChannel, &wire.BasicConsume{Queue: []byte(queue), ConsumerTag: c.consumerTag(), NoWait: true, Arguments: arguments.Bytes()})
}

// consumerTag is new for each consumer, because a quorum queue would revive a cancelled one.
func (c *amqpConn) consumerTag() []byte { return fmt.Appendf(nil, "polylog-import-%d", c.consumers) }

// acknowledge tells the source of all messages that the node has stored. It returns the unwanted
// ones first, because the acknowledgement would cover them too.
func (c *amqpConn) acknowledge() error {
	for ; len(c.unwanted) > 0; c.unwanted = c.unwanted[1:] {
		if err := c.send(onlyChannel, &wire.BasicNack{DeliveryTag: c.unwanted[0], Requeue: true}); err != nil {
			return err
		}
	}
	if c.acknowledged == c.stored {
		return nil
	}
	c.acknowledged = c.stored
	return c.send(onlyChannel, &wire.BasicAck{DeliveryTag: c.stored, Multiple: true})
}

// close ends the connection when the source has taken all acknowledgements.
func (c *amqpConn) close() error {
	_, err := answerOf[*wire.ChannelCloseOk](c, onlyChannel, &wire.ChannelClose{ReplyCode: uint16(wire.Success)})
	if err == nil {
		_, err = answerOf[*wire.ConnectionCloseOk](c, 0, &wire.ConnectionClose{ReplyCode: uint16(wire.Success)})
	}
	return err
}

// giveBack requeues the consumer's messages. A connection that just breaks would count as a failed
// delivery for each message, and might lose the last acknowledgements.
func (c *amqpConn) giveBack() error {
	if _, err := answerOf[*wire.BasicCancelOk](c, onlyChannel, &wire.BasicCancel{ConsumerTag: c.consumerTag()}); err != nil {
		return err
	}
	if err := c.acknowledge(); err != nil {
		return err
	}
	return c.send(onlyChannel, &wire.BasicNack{Multiple: true, Requeue: true})
}

// drop frees the connection. It is called once, also after close.
func (c *amqpConn) drop() {
	close(c.closed)
	c.conn.Close()
}

// read passes on one event at a time, so that what the node has no room for waits at the source.
func (c *amqpConn) read() {
	defer close(c.events)
	frames := wire.NewReader(stream.NewReader(c.conn, frameMax+wire.FrameOverhead), frameMax+wire.FrameOverhead)
	for {
		e, err := readEvent(frames)
		if c.err = err; err != nil {
			return
		}
		select {
		case c.events <- e:
		case <-c.closed:
			return
		}
	}
}

func nextFrame(frames *wire.Reader, kind byte) ([]byte, error) {
	for {
		switch f, err := frames.Next(); {
		case err != nil:
			return nil, fmt.Errorf("reading from the source: %w", err)
		case f.Type == kind:
			return f.Payload, nil
		case f.Type != wire.FrameHeartbeat:
			return nil, fmt.Errorf("the source sent a frame of type %d in place of type %d", f.Type, kind)
		}
	}
}

func readEvent(frames *wire.Reader) (e amqpEvent, err error) {
	payload, err := nextFrame(frames, wire.FrameMethod)
	if err != nil {
		return e, err
	}
	id, args, err := wire.SplitMethod(payload)
	if e.method = wire.New(id); err != nil || e.method == nil {
		return e, errors.New("the source does not speak AMQP 0-9-1")
	}
	if err := e.method.Decode(bytes.Clone(args)); err != nil {
		return e, err
	}
	switch m := e.method.(type) {
	case *wire.ConnectionClose:
		err = closedBy(m.ReplyCode, m.ReplyText)
	case *wire.ChannelClose:
		err = local{closedBy(m.ReplyCode, m.ReplyText)}
	case *wire.BasicCancel:
		err = local{errors.New("the source has cancelled the consumer")}
	case *wire.BasicDeliver:
		e.content, e.size, err = readContent(frames)
		e.content.Exchange, e.content.RoutingKey = m.Exchange, m.RoutingKey
	}
	return e, err
}

// closedBy tells refusals from failures that may pass. A queue whose node is down gives 404.
func closedBy(code uint16, text []byte) error {
	err := fmt.Errorf("the source says %d %s", code, text)
	if isAtConnectionLimit(string(text)) {
		return err
	}
	if c := wire.Code(code); c == wire.AccessRefused || c == wire.NotAllowed || c == wire.ResourceLocked || c == wire.NotImplemented {
		return lasting{err}
	} else if c == wire.InternalError {
		return fmt.Errorf("%w: %w", errSourceFailed, err)
	}
	return err
}

// isAtConnectionLimit finds a refusal that passes when other clients leave. It has no code of its
// own.
func isAtConnectionLimit(text string) bool {
	return strings.Contains(text, "connection limit") || strings.Contains(text, "limit max-connections")
}

func readContent(frames *wire.Reader) (m importapi.Message, size uint64, err error) {
	payload, err := nextFrame(frames, wire.FrameHeader)
	if err != nil {
		return m, 0, err
	}
	h, err := wire.ParseHeader(payload)
	if err != nil {
		return m, 0, err
	}
	m.Properties = bytes.Clone(h.Properties)
	fits := h.BodySize <= record.MaxBatchSize
	if fits {
		m.Body = make([]byte, 0, h.BodySize)
	}
	for size < h.BodySize && err == nil {
		payload, err = nextFrame(frames, wire.FrameBody)
		size += uint64(len(payload))
		if fits {
			m.Body = append(m.Body, payload...)
		}
	}
	return m, size, err
}

// deliveries is a run of messages, and what else the source has said meanwhile.
type deliveries struct {
	messages    []importapi.Message
	tags        []uint64
	redelivered []bool
	length      *wire.QueueDeclareOk
	paused      bool  // the run has ended because no further message came in time
	cancelled   bool  // the source has confirmed basic.cancel
	refused     error // why the message behind these cannot be taken

	// These are of deliveries by AMQP 1.0, which have no tags.
	ids         []uint32
	hasSections bool
}

const (
	prefetch = 2000 // the most that a quorum queue gives to a consumer
	// gatherTime is how long a message waits for others, and idleTime how long gather waits for the
	// first.
	gatherTime, idleTime = 20 * time.Millisecond, 500 * time.Millisecond
)

// gather collects messages up to about maxBytes, and half the prefetch: the source sends the other
// half while the node stores these. It returns what it has got together with an error.
func (c *amqpConn) gather(maxBytes int) (d deliveries, err error) {
	timer := time.NewTimer(idleTime)
	defer timer.Stop()
	for maxBytes > 0 && len(d.messages) < max(c.prefetch/2, 1) && !d.cancelled {
		select {
		case <-timer.C:
			d.paused = true
			return d, nil
		case e, open := <-c.events:
			if !open {
				return d, c.err
			}
			switch m := e.method.(type) {
			case *wire.BasicDeliver:
				if len(d.messages) == 0 {
					timer.Reset(gatherTime)
				}
				if e.size > record.MaxBatchSize {
					d.refused = lastingf("a message has %d bytes, and the log takes at most %d", e.size, record.MaxBatchSize)
					return d, nil
				}
				d.messages, d.tags, d.redelivered = append(d.messages, e.content), append(d.tags, m.DeliveryTag), append(d.redelivered, m.Redelivered)
				maxBytes -= len(e.content.Body) + len(e.content.Properties)
			case *wire.QueueDeclareOk:
				d.length = m
			case *wire.BasicCancelOk:
				d.cancelled = true
			}
		}
	}
	return d, nil
}

// liveness notices a source that has stopped answering.
type liveness struct{ heard time.Time }

// check is called after each gather. It asks an idle source for the queue's length.
func (l *liveness) check(c *amqpConn, queue string, d *deliveries) error {
	if l.heard.IsZero() || len(d.messages) > 0 || d.length != nil {
		l.heard = time.Now()
	}
	if len(d.messages) > 0 {
		return nil
	}
	if time.Since(l.heard) > answerTimeout {
		return errSilent
	}
	return c.send(onlyChannel, askLength(queue))
}
