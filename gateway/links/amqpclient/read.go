package amqpclient

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
)

// read passes the broker's frames to their channels until the connection fails.
func (c *conn) read() {
	frames := wire.NewReader(stream.NewReader(c.socket, frameMax+wire.FrameOverhead), frameMax+wire.FrameOverhead)
	for {
		if c.heartbeat > 0 { // time spent waiting for the budget does not count as silence
			_ = c.socket.SetReadDeadline(time.Now().Add(3 * c.heartbeat)) // the read reports a closed socket
		}
		f, err := frames.Next()
		if err != nil {
			c.fail(fmt.Errorf("reading from the broker: %w", err))
			return
		}
		c.mu.Lock()
		ch := c.channels[f.Channel]
		c.mu.Unlock()
		switch {
		case ch == nil, f.Type == wire.FrameHeartbeat:
		case f.Type != ch.expected:
			err = fmt.Errorf("the broker sent a frame of type %d in place of type %d", f.Type, ch.expected)
		case f.Type == wire.FrameMethod:
			err = c.readMethod(ch, f.Payload)
		default:
			err = c.readContent(ch, f.Payload)
		}
		if err != nil {
			c.fail(err)
			return
		}
	}
}

func (c *conn) readMethod(ch *Channel, payload []byte) error {
	id, args, err := wire.SplitMethod(payload)
	method := wire.New(id)
	if err != nil || method == nil {
		return errors.New("the broker does not speak AMQP 0-9-1")
	}
	if err := method.Decode(bytes.Clone(args)); err != nil {
		return err
	}
	switch m := method.(type) {
	case *wire.ConnectionClose:
		return &CloseError{OfConnection, wire.Code(m.ReplyCode), string(m.ReplyText)}
	case *wire.ChannelClose:
		return c.confirmClose(ch, &CloseError{OfChannel, wire.Code(m.ReplyCode), string(m.ReplyText)})
	case *wire.BasicCancel:
		ch.fail(ErrCancelled)
	case *wire.ConnectionBlocked:
		c.isBlocked.Store(c.hasPublished.Load())
	case *wire.ConnectionUnblocked:
		c.isBlocked.Store(false)
	case *wire.BasicDeliver, *wire.BasicReturn, *wire.BasicGetOk:
		ch.partial, ch.received, ch.expected = Event{Method: m}, 0, wire.FrameHeader
	case *wire.ChannelCloseOk:
		c.forget(ch)
		ch.put(Event{Method: m})
	default:
		ch.put(Event{Method: m})
	}
	return nil
}

// confirmClose answers the broker's channel.close. If the owner has sent one too, the id stays in
// use until the broker has answered that.
func (c *conn) confirmClose(ch *Channel, why error) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	if !ch.isClosing {
		c.forget(ch)
	}
	ch.isClosing = true
	ch.fail(why)
	return c.write(new(wire.ChannelCloseOk).AppendFrame(nil, ch.id))
}

func (c *conn) forget(ch *Channel) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.channels, ch.id)
}

// readContent adds a header or a body frame to a delivery or a return. It waits for the budget only
// after a complete message, because nobody could release a partial one.
func (c *conn) readContent(ch *Channel, payload []byte) error {
	e := &ch.partial
	if ch.expected == wire.FrameHeader {
		h, err := wire.ParseHeader(payload)
		if err != nil {
			return err
		}
		e.Properties, e.Size, ch.expected = bytes.Clone(h.Properties), h.BodySize, wire.FrameBody
		if e.Size <= record.MaxBatchSize {
			e.Body = make([]byte, 0, e.Size)
		}
	} else {
		ch.received += uint64(len(payload))
		if e.Body != nil {
			e.Body = append(e.Body, payload...)
		}
	}
	if ch.received >= e.Size {
		ch.put(*e)
		ch.partial, ch.expected = Event{}, wire.FrameMethod
		c.budget.awaitCapacity(c.failed)
	}
	return nil
}
