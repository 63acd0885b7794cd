package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// amqpChannel is a channel to the source with at most one consumer. It belongs to one goroutine.
type amqpChannel struct {
	*amqpclient.Channel
	isShared bool // other queues have channels on the same connection

	consumers int // number of consumers started on this channel
	prefetch  int // prefetch of the last consumer
	// These are the highest delivery tags that the node has stored, and that were acknowledged to the
	// source.
	stored, acknowledged uint64
	unwanted             []uint64 // tags of the deliveries that are requeued instead of stored
}

// connectionName distinguishes the importer's connections from those of other clients.
const connectionName = "polylog import"

func (r *RabbitMQ) dialer() amqpclient.Dialer {
	return amqpclient.Dialer{
		Name: connectionName, User: r.User, Password: r.Password,
		Connect: func(ctx context.Context) (net.Conn, error) {
			conn, err := importer.Dial(ctx, r.AMQP, r.AMQPTLS)
			if err == nil && r.addresses != nil {
				conn = r.addresses.track(conn)
			}
			return conn, err
		},
		Check: func(server message.Table) error {
			if !r.isServer(server) { // Polylog itself may have taken the port of a stopped source
				return fmt.Errorf("this AMQP server is not the broker of %s; if both are nodes of one cluster, %s", r.Management, nameTheCluster)
			}
			return nil
		},
	}
}

func (r *RabbitMQ) dial(ctx context.Context, vhost string) (*amqpChannel, error) {
	return r.openChannel(ctx, vhost, false)
}

func (r *RabbitMQ) openChannel(ctx context.Context, vhost string, isShared bool) (*amqpChannel, error) {
	open := r.dialer().Open
	if isShared {
		open = r.shared.Open
	}
	ch, err := open(ctx, vhost)
	c := &amqpChannel{Channel: ch, isShared: isShared}
	if err != nil {
		return nil, fmt.Errorf("connecting to vhost %q at %s: %w", vhost, r.AMQP, c.explain(err))
	}
	return c, nil
}

var (
	errSilent = errors.New("the source does not answer")
	// errAnyQueue is a connection failure that any of the queues on a shared connection may have
	// caused.
	errAnyQueue = errors.New("the source has closed the connection of several queues")
)

// explain classifies a channel's error by its scope, and as temporary or permanent.
func (c *amqpChannel) explain(err error) error {
	e, isClosed := errors.AsType[*amqpclient.CloseError](err)
	switch {
	case errors.Is(err, amqpclient.ErrSilent):
		return errSilent
	case errors.Is(err, amqpclient.ErrCancelled):
		return importer.Local{Err: errors.New("the source has cancelled the consumer")}
	case !isClosed:
		return err
	case c.isShared && e.Scope == amqpclient.OfConnection && e.Code != wire.ConnectionForced:
		return fmt.Errorf("%w with %v", errAnyQueue, e)
	}
	// A source that refuses a vhost may admit the user to others.
	if err = closedBy(e); e.Scope == amqpclient.OfChannel || e.Scope == amqpclient.OfVhost && importer.IsPermanent(err) {
		return importer.Local{Err: err}
	}
	return err
}

func (c *amqpChannel) send(m wire.Method) error { return c.explain(c.Send(m)) }

func answerOf[M wire.Method](c *amqpChannel, request wire.Method) (M, error) {
	answer, err := amqpclient.Call[M](c.Channel, request)
	return answer, c.explain(err)
}

func askLength(queue string) wire.Method {
	return &wire.QueueDeclare{Queue: []byte(queue), Passive: true}
}

// consume starts the channel's consumer. The arguments are a field table as on the wire.
func (c *amqpChannel) consume(queue string, prefetch int, arguments message.Table) error {
	if _, err := answerOf[*wire.BasicQosOk](c, &wire.BasicQos{PrefetchCount: uint16(prefetch)}); err != nil {
		return err
	}
	c.consumers, c.prefetch = c.consumers+1, prefetch
	// Use no-wait, because answerOf would drop a delivery that overtook consume-ok.
	return c.send(&wire.BasicConsume{Queue: []byte(queue), ConsumerTag: c.consumerTag(), NoWait: true, Arguments: arguments.Bytes()})
}

// consumerTag returns a new tag for each consumer, because a quorum queue would revive a cancelled
// consumer with the same tag.
func (c *amqpChannel) consumerTag() []byte { return fmt.Appendf(nil, "polylog-import-%d", c.consumers) }

// acknowledge acknowledges all messages that the node has stored. It requeues the unwanted ones
// first, because the cumulative acknowledgement would cover them too.
func (c *amqpChannel) acknowledge() error {
	for ; len(c.unwanted) > 0; c.unwanted = c.unwanted[1:] {
		if err := c.send(&wire.BasicNack{DeliveryTag: c.unwanted[0], Requeue: true}); err != nil {
			return err
		}
	}
	if c.acknowledged == c.stored {
		return nil
	}
	c.acknowledged = c.stored
	return c.send(&wire.BasicAck{DeliveryTag: c.stored, Multiple: true})
}

func (c *amqpChannel) close() error { return c.explain(c.Close()) }

// closeAfterAcks closes the channel after a round trip to the queue. In a RabbitMQ cluster, closing
// a channel can overtake its last acknowledgements, and those messages would be imported again.
func (c *amqpChannel) closeAfterAcks(queue string) error {
	if c.acknowledged > 0 {
		if _, err := answerOf[*wire.QueueDeclareOk](c, askLength(queue)); errtype.Is[importer.Local](err) {
			return nil // the queue is gone, and the source has closed the channel
		}
	}
	return c.close()
}

// giveBack requeues the consumer's messages. Simply dropping the connection would count as a failed
// delivery for each message, and might lose the last acknowledgements.
func (c *amqpChannel) giveBack() error {
	if _, err := answerOf[*wire.BasicCancelOk](c, &wire.BasicCancel{ConsumerTag: c.consumerTag()}); err != nil {
		return err
	}
	if err := c.acknowledge(); err != nil {
		return err
	}
	return c.send(&wire.BasicNack{Multiple: true, Requeue: true})
}

// closedBy classifies a close as a permanent refusal or a temporary failure. A queue whose node is
// down gives 404.
func closedBy(e *amqpclient.CloseError) error {
	err := fmt.Errorf("the source says %v", e)
	if isAtLimit(e.Text) {
		return err
	}
	if c := e.Code; c == wire.AccessRefused || c == wire.NotAllowed || c == wire.ResourceLocked || c == wire.NotImplemented {
		return importer.Permanent{Err: err}
	} else if c == wire.InternalError {
		return fmt.Errorf("%w: %w", errSourceFailed, err)
	}
	return err
}

// isAtLimit reports whether a connection or channel was refused because of a limit, which clears
// when other clients leave. That refusal has no error code of its own.
func isAtLimit(text string) bool {
	return strings.Contains(text, "connection limit") || strings.Contains(text, "limit max-") || strings.Contains(text, "number of channels")
}

// deliveries is a batch of messages, with the other events that arrived meanwhile.
type deliveries struct {
	messages    []importapi.Message
	tags        []uint64
	redelivered []bool
	length      *wire.QueueDeclareOk
	paused      bool  // the batch ended because no further message arrived in time
	cancelled   bool  // the source has confirmed basic.cancel
	refused     error // why the message after this batch cannot be imported

	// AMQP 1.0 deliveries have these ids instead of tags.
	ids         []uint32
	hasSections bool
}

const (
	prefetch = 2000 // the most that a quorum queue gives to a consumer
	// collectTime is how long a message waits for others, and idleTime the wait for the first.
	collectTime, idleTime = 20 * time.Millisecond, 500 * time.Millisecond
)

// collect collects messages up to about maxBytes, and up to half the prefetch, so that the source
// sends the other half while the node stores these. After an error, it still returns the messages
// collected so far.
func (c *amqpChannel) collect(maxBytes int) (d deliveries, err error) {
	c.Release()
	timer := time.NewTimer(idleTime)
	defer timer.Stop()
	for maxBytes > 0 && len(d.messages) < max(c.prefetch/2, 1) && !d.cancelled {
		e, err := c.Next(timer.C)
		if err != nil {
			return d, c.explain(err)
		}
		switch m := e.Method.(type) {
		case nil:
			if d.paused = !c.Lags(); d.paused || len(d.messages) > 0 {
				return d, nil
			}
			timer.Reset(idleTime)
		case *wire.BasicDeliver:
			if len(d.messages) == 0 {
				timer.Reset(collectTime)
			}
			if e.Size > record.MaxBatchSize {
				d.refused = importer.Permanentf("a message has %d bytes, and the log takes at most %d", e.Size, record.MaxBatchSize)
				return d, nil
			}
			d.messages = append(d.messages, importapi.Message{Exchange: m.Exchange, RoutingKey: m.RoutingKey, Properties: e.Properties, Body: e.Body})
			d.tags, d.redelivered = append(d.tags, m.DeliveryTag), append(d.redelivered, m.Redelivered)
			maxBytes -= len(e.Body) + len(e.Properties)
		case *wire.QueueDeclareOk:
			d.length = m
		case *wire.BasicCancelOk:
			d.cancelled = true
		}
	}
	return d, nil
}

// liveness notices a source that has stopped answering.
type liveness struct{ heard time.Time }

// check runs after each batch. If the source is idle, it asks for the queue's length.
func (l *liveness) check(c *amqpChannel, queue string, d *deliveries) error {
	if l.heard.IsZero() || len(d.messages) > 0 || d.length != nil {
		l.heard = time.Now()
	}
	if len(d.messages) > 0 {
		return nil
	}
	if c.IsSilent(l.heard) {
		return errSilent
	}
	return c.send(askLength(queue))
}
