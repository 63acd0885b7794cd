package rabbitmq

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// amqp10Conn is an AMQP 1.0 connection to the source, with one session and at most one link. It has
// one user at a time. It uses the broker's own codec, because a client library would decode the
// messages, and could not report when the source has used up its credit.
type amqp10Conn struct {
	conn    net.Conn
	vhost   string
	in      *bufio.Reader
	frame   []byte
	decoder wire.Decoder
	closed  chan struct{}

	nextTransfer  uint32 // the source session's next transfer id
	deliveryCount uint32 // the link's delivery-count
	credit        int    // remaining credit of the last grant
	isAttached    bool
}

const frameMax = 128 << 10

// sessionWindow is so large that only the link's credit limits the source.
const sessionWindow = math.MaxInt32

// dial10 connects over AMQP 1.0. Call it only after an AMQP 0-9-1 connection has verified who
// listens at the address.
func (r *RabbitMQ) dial10(ctx context.Context, vhost string) (*amqp10Conn, error) {
	c, err := dial10(ctx, r.dialer(), vhost)
	if err != nil {
		return nil, fmt.Errorf("connecting to vhost %q at %s by AMQP 1.0: %w", vhost, r.AMQP, err)
	}
	return c, nil
}

func dial10(ctx context.Context, d amqpclient.Dialer, vhost string) (*amqp10Conn, error) {
	conn, err := d.Connect(ctx)
	if err != nil {
		return nil, err
	}
	c := &amqp10Conn{conn: conn, vhost: vhost, in: bufio.NewReaderSize(conn, 64<<10), closed: make(chan struct{})}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if err = c.logIn(d.User, d.Password); err == nil {
		err = c.open(vhost)
	}
	if err != nil {
		c.drop()
		return nil, err
	}
	return c, nil
}

func (c *amqp10Conn) greet(header string) error {
	answer := make([]byte, len(header))
	if err := cmp.Or(c.write([]byte(header)), c.conn.SetReadDeadline(time.Now().Add(importer.AnswerTimeout))); err != nil {
		return err
	}
	if _, err := io.ReadFull(c.in, answer); err != nil {
		return err
	}
	if string(answer) != header {
		return importer.Permanentf("the source does not support that protocol; use -read-by %s", ReadBy091)
	}
	return nil
}

func (c *amqp10Conn) logIn(user, password string) error {
	if err := c.greet(wire.HeaderSASL); err != nil {
		return err
	}
	outcome, err := answerOf10[*wire.SASLOutcome](c, &wire.SASLInit{Mechanism: "PLAIN", Response: []byte("\x00" + user + "\x00" + password)})
	if err == nil && outcome.Code != wire.SASLOK {
		err = fmt.Errorf("the source refuses the login with the code %d", outcome.Code)
	}
	return err
}

func (c *amqp10Conn) open(vhost string) error {
	if err := c.greet(wire.HeaderAMQP); err != nil {
		return err
	}
	opened, err := answerOf10[*wire.Open](c, &wire.Open{ContainerID: linkName(), Hostname: "vhost:" + vhost, MaxFrameSize: frameMax, Properties: ownProperties()})
	if err != nil {
		return err
	}
	if opened.IdleTimeout > 0 {
		go c.beat(time.Duration(opened.IdleTimeout) * time.Millisecond / 2)
	}
	begun, err := answerOf10[*wire.Begin](c, &wire.Begin{IncomingWindow: sessionWindow, OutgoingWindow: sessionWindow, HandleMax: linksMax - 1})
	if err == nil {
		c.nextTransfer = begun.NextOutgoingID
	}
	return err
}

// ownProperties name the connection, as for AMQP 0-9-1.
func ownProperties() amqptype.Value {
	b, mark := amqptype.Begin(nil)
	b = amqptype.AppendString(amqptype.AppendSymbol(b, "connection_name"), connectionName)
	return amqptype.MustParse(amqptype.EndMap(b, mark))
}

// beat sends heartbeats, which keep the connection open during a long wait for the node.
func (c *amqp10Conn) beat(every time.Duration) {
	for {
		select {
		case <-c.closed:
			return
		case <-time.After(max(every, 100*time.Millisecond)):
			_ = c.send(nil) // the next read reports a failure
		}
	}
}

func (c *amqp10Conn) write(b []byte) error {
	if err := c.conn.SetWriteDeadline(time.Now().Add(importer.AnswerTimeout)); err != nil {
		return err
	}
	_, err := c.conn.Write(b)
	return err
}

func (c *amqp10Conn) send(p wire.Performative) error { return c.write(wire.AppendFrame(nil, 0, p)) }

// next returns the next performative and its payload, which are valid until the next call. It
// returns an error if the source closes the link, the session or the connection.
func (c *amqp10Conn) next() (p wire.Performative, payload []byte, err error) {
	body, err := c.nextBody()
	if err != nil {
		return nil, nil, fmt.Errorf("reading from the source: %w", err)
	}
	if p, payload, err = c.decoder.Decode(body); err != nil {
		return nil, nil, err
	}
	switch p := p.(type) {
	case *wire.Transfer:
		c.nextTransfer++
	case *wire.Detach:
		if c.isAttached {
			err = importer.Local{Err: endedBy(p.Error)}
		}
	case *wire.End:
		err = importer.Local{Err: endedBy(p.Error)}
	case *wire.Close:
		err = endedBy(p.Error)
	}
	return p, payload, err
}

// nextBody returns the next frame body. It skips heartbeats, because they do not show that the
// source is processing a request.
func (c *amqp10Conn) nextBody() ([]byte, error) {
	if err := c.conn.SetReadDeadline(time.Now().Add(importer.AnswerTimeout)); err != nil {
		return nil, err
	}
	for {
		start, err := c.in.Peek(wire.FrameHeaderSize)
		if err != nil {
			return nil, err
		}
		h, err := wire.ParseFrameHeader(start, frameMax)
		if err != nil {
			return nil, err
		}
		c.frame = slices.Grow(c.frame[:0], int(h.Size))[:h.Size]
		if _, err := io.ReadFull(c.in, c.frame); err != nil || h.BodyAt < h.Size {
			return c.frame[h.BodyAt:], err
		}
	}
}

// errSourceFailed is RabbitMQ's error for a message that it cannot convert to the reader's
// protocol.
var errSourceFailed = errors.New("an internal error")

// endedBy classifies the source's error as a permanent refusal or a temporary failure.
func endedBy(e *wire.Error) error {
	if e == nil {
		return errors.New("the source has ended the link")
	}
	text, _, _ := strings.Cut(e.Description, "\n") // a stack trace follows
	err := fmt.Errorf("the source says %s %.300s", e.Condition, text)
	if isAtLimit(text) {
		return err
	}
	switch e.Condition {
	case wire.InternalError:
		return fmt.Errorf("%w: %w", errSourceFailed, err)
	case wire.UnauthorizedAccess, wire.NotAllowed, wire.ResourceLocked, wire.NotImplemented:
		return importer.Permanent{Err: err}
	}
	return err
}

// answerOf10 sends a request, and waits for a performative of the type P.
func answerOf10[P wire.Performative](c *amqp10Conn, request wire.Performative) (answer P, err error) {
	for err = c.send(request); err == nil; {
		var p wire.Performative
		p, _, err = c.next()
		if answer, is := p.(P); is {
			return answer, err
		}
	}
	return answer, err
}

func queueAddress(queue string) string {
	return "/queues/" + strings.ReplaceAll(url.QueryEscape(queue), "+", "%20")
}

func linkName() string { return "polylog-import-" + rand.Text() }

// attach starts a link from a queue, without credit. The filter may be null.
func (c *amqp10Conn) attach(queue string, filter amqptype.Value) error {
	c.isAttached = true
	attached, err := answerOf10[*wire.Attach](c, &wire.Attach{
		Name: linkName(), Role: wire.Receiver, SendMode: wire.SendUnsettled,
		Source: &wire.Source{Terminus: wire.Terminus{Address: queueAddress(queue)}, Filter: filter}, Target: &wire.Target{},
	})
	for err == nil && attached.Source == nil { // the source sends its refusal next
		_, _, err = c.next()
	}
	if err == nil {
		c.deliveryCount = attached.InitialDeliveryCount.Value
	} else if errors.Is(err, errSourceFailed) { // no message caused this failure, so a retry is harmless
		err = importer.Local{Err: errors.New(err.Error())}
	}
	return err
}

// grant grants credit for at most n messages. The source drains the credit that it cannot use now,
// so that no message is in flight afterwards.
func (c *amqp10Conn) grant(messages int) error {
	c.credit = messages
	return c.send(&wire.Flow{
		NextIncomingID: wire.Some(c.nextTransfer), IncomingWindow: sessionWindow, OutgoingWindow: sessionWindow,
		Handle: wire.Some(0), DeliveryCount: wire.Some(c.deliveryCount), LinkCredit: wire.Some(uint32(messages)), Drain: true,
	})
}

// receive returns the next message of a grant. The payload is nil when the credit is used up.
func (c *amqp10Conn) receive() (id uint32, payload []byte, err error) {
	for c.credit > 0 {
		p, part, err := c.next()
		switch p := p.(type) {
		case *wire.Flow:
			if used := int(int32(p.DeliveryCount.Value - c.deliveryCount)); p.DeliveryCount.Set && used > 0 {
				c.deliveryCount, c.credit = p.DeliveryCount.Value, c.credit-used
			}
		case *wire.Transfer:
			if payload == nil {
				id, payload = p.DeliveryID.Value, []byte{}
			}
			if payload = append(payload, part...); len(payload) > record.MaxBatchSize {
				return 0, nil, importer.Permanentf("a message has more than the %d bytes that the log takes", record.MaxBatchSize)
			}
			if p.Aborted {
				return 0, nil, errors.New("the source has aborted a message")
			}
			if !p.More {
				c.deliveryCount, c.credit = c.deliveryCount+1, c.credit-1
				return id, payload, nil
			}
		}
		if err != nil {
			return 0, nil, err
		}
	}
	return 0, nil, nil
}

// settle sends an outcome for some deliveries.
func (c *amqp10Conn) settle(ids []uint32, outcome wire.StateKind) error {
	var frames []byte
	for len(ids) > 0 {
		n := 1
		for n < len(ids) && ids[n] == ids[n-1]+1 {
			n++
		}
		frames = wire.AppendFrame(frames, 0, &wire.Disposition{
			Role: wire.Receiver, First: ids[0], Last: ids[n-1], Settled: true, State: wire.State{Kind: outcome},
		})
		ids = ids[n:]
	}
	return c.write(frames)
}

// detach closes the link once the source has processed all outcomes. That requeues the unsettled
// messages.
func (c *amqp10Conn) detach() error {
	c.isAttached = false
	_, err := answerOf10[*wire.Detach](c, &wire.Detach{Closed: true})
	return err
}

// drop frees the connection. It is called once.
func (c *amqp10Conn) drop() {
	close(c.closed)
	c.conn.Close()
}

// close cleanly closes a connection that has no link, so that the source does not log a broken
// connection.
func (c *amqp10Conn) close() {
	_, _ = answerOf10[*wire.Close](c, &wire.Close{}) // the result does not matter
	c.drop()
}
