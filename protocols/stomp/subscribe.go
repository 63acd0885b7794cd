package stomp

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/protocols/stomp/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// subscriptionKey identifies a subscription for its client. A subscription without an id is
// identified by its destination.
type subscriptionKey struct {
	kind keyKind
	name string
}

type keyKind uint8

const (
	byID keyKind = iota
	byDestination
	byTempQueue // the broker has subscribed for a reply-to
)

func keyOf(f *wire.Frame) (subscriptionKey, error) {
	if id, found, err := idOf(f, "id"); found || err != nil {
		return subscriptionKey{byID, id}, err
	}
	if text, found := f.Get("destination"); found {
		return subscriptionKey{byDestination, string(text)}, nil
	}
	return subscriptionKey{}, refuse(missingHeader, "%s must include an 'id' or a 'destination' header", f.Command)
}

type request struct {
	key       subscriptionKey
	from      destination
	mode      ackMode
	prefetch  int
	arguments message.Table // the consumer's arguments
	hasOffset bool
	selector  string
}

// subscribe acts on SUBSCRIBE. The receipt is sent before any message.
func (c *connection) subscribe(f *wire.Frame, r receipt) error {
	req, err := requestOf(f)
	if err != nil {
		return err
	}
	if c.subscriptions[req.key] != nil {
		return refuse("Duplicated subscription identifier", "A subscription identified by '%s' already exists", req.key.name)
	}
	if err := cmp.Or(c.settled(), c.admitSubscription(req)); err != nil {
		return err
	}
	sub, err := c.open(f, req)
	// An auto-delete queue can lose its last consumer just before this one comes.
	for attempt := 1; attempt < attemptsMax && req.from.prefix != amqQueuePrefix && isGone(err) && c.subscriptions[req.key] == nil; attempt++ {
		sub, err = c.open(f, req)
	}
	if err != nil {
		return err
	}
	if req.from.prefix == queuePrefix {
		c.noteUsed(sub.source.Topic())
	}
	c.owe(r)
	if err := c.writeDueReceipts(); err != nil {
		return err
	}
	sub.ledger.Admit(&sub.Consumer)
	return nil
}

// attemptsMax limits how often a subscription is retried because its queue was deleted.
const attemptsMax = 32

func isGone(err error) bool {
	return errtype.Is[*queue.GoneError](err) || errtype.Is[*topic.UnknownError](err)
}

const (
	// usualSubscriptions is how many subscriptions a connection may have even when the broker's state
	// is at its memory limit, so that clients can still drain queues.
	usualSubscriptions = 4
	// subscriptionBytes is the approximate memory size of a subscription, including the goroutine that
	// delivers to it.
	subscriptionBytes = 8 << 10
)

func (c *connection) admitSubscription(req *request) error {
	size := len(req.arguments.Bytes()) + len(req.selector)
	if len(c.subscriptions) < usualSubscriptions && size < subscriptionBytes {
		return nil
	}
	return c.s.o.Store.Memory().AdmitState(subscriptionBytes + size)
}

func requestOf(f *wire.Frame) (_ *request, err error) {
	req := &request{selector: strings.TrimSpace(f.Text("selector"))}
	if req.from, err = destinationOf(f); err != nil {
		return nil, err
	}
	if req.key, err = keyOf(f); err != nil {
		return nil, err
	}
	mode, known := ackModes[f.Text("ack")]
	req.mode = mode
	if !known {
		return nil, refuse(invalidHeader, "'ack' is %.40q, but must be auto, client or client-individual", f.Text("ack"))
	}
	if req.selector != "" && req.from.exchange == "" {
		return nil, refuseAs(notImplemented, "a selector needs a subscription to a /topic or an /exchange")
	}
	var b message.TableBuilder
	for _, h := range f.Headers {
		var n uint64
		switch name := string(h.Name); name {
		case "prefetch-count":
			n, err = numberOf(h, 16)
			req.prefetch = int(n)
		case "x-priority":
			if priority, wrong := strconv.ParseInt(string(h.Value), 10, 32); wrong == nil {
				b.Int32(name, int32(priority))
			} else {
				err = refuse(invalidHeader, "'%s' is %.40q, but must be a whole number from %d to %d", name, h.Value, math.MinInt32, math.MaxInt32)
			}
		case argOffset:
			req.hasOffset, err = true, addOffset(&b, string(h.Value))
		case "x-stream-filter":
			b.OpenArray(name)
			for value := range strings.SplitSeq(string(h.Value), ",") {
				b.Text("", value)
			}
			b.Close()
		case "x-stream-match-unfiltered":
			b.Bool(name, parseFlag(h.Value, false))
		}
		if err != nil {
			return nil, err
		}
	}
	req.arguments, err = b.Table()
	return req, err
}

const argOffset = "x-stream-offset"

// addOffset turns the header x-stream-offset into the consumer's argument. The queue view validates
// any value that is neither offset=N, offset=PARTITION:N,... nor timestamp=SECONDS.
func addOffset(b *message.TableBuilder, text string) (err error) {
	number := func(digits string) int64 {
		n, wrong := strconv.ParseUint(digits, 10, 63)
		if wrong != nil {
			err = refuse(invalidHeader, "'%s' is %.80q, but must be first, last, next, offset=N, offset=0:N,1:N or timestamp=SECONDS", argOffset, text)
		}
		return int64(n)
	}
	switch kind, value, _ := strings.Cut(text, "="); {
	case kind == "timestamp":
		b.Timestamp(argOffset, uint64(number(value)))
	case kind == "offset" && strings.Contains(value, ":"):
		b.OpenTable(argOffset)
		for pair := range strings.SplitSeq(value, ",") {
			partition, offset, _ := strings.Cut(pair, ":")
			b.Int64(strconv.FormatInt(number(partition), 10), number(offset))
		}
		b.Close()
	case text != "" && strings.Trim(text, "0123456789") == "": // as in a MESSAGE
		b.Int64(argOffset, number(text))
	case kind == "offset":
		b.Int64(argOffset, number(value))
	default:
		b.Text(argOffset, text)
	}
	return err
}

// open finds or creates the queue of a request, and consumes from it.
func (c *connection) open(f *wire.Frame, req *request) (*subscription, error) {
	if req.from.prefix == amqQueuePrefix {
		return c.consume(req, req.from.key)
	}
	d, err := declarationOf(f, req.from)
	if err != nil {
		return nil, err
	}
	if req.from.exchange != "" {
		return c.openExchange(f, req, d)
	}
	// A declaration could turn a topic into a queue, although the client only wants to read it.
	if q, err := c.s.o.Queues.Find(c.vhost, d.Name, c.owner()); err == nil && req.hasOffset && q.Streams(req.arguments) {
		return c.consume(req, d.Name)
	}
	return c.declareAndConsume(req, d)
}

// declareAndConsume declares a queue and consumes from it. It first runs the checks that could
// refuse the consumer, so that a refusal leaves no queue behind.
func (c *connection) declareAndConsume(req *request, d queue.Declaration) (*subscription, error) {
	queues := c.s.o.Queues
	d.Namespace, d.Topics = c.vhost, &c.declared
	if err := queues.AllowDeclare(c.Rights(), &d); err != nil {
		return nil, err
	}
	if _, err := queues.Find(c.vhost, d.Name, c.owner()); errtype.Is[*topic.UnknownError](err) {
		streams, err := queues.WouldStream(d, req.arguments)
		needs := access.Consume
		if streams {
			needs = access.Read
		}
		if err := cmp.Or(queues.Allow(c.Rights(), needs, d.Name), err, req.checkFor(d.Name, streams)); err != nil {
			return nil, err
		}
	} else if err == nil && req.hasOffset && req.from.exchange == "" {
		return c.consume(req, d.Name) // consume refuses this case, and no topic is adopted
	}
	if err := c.declare(d); err != nil {
		return nil, err
	}
	return c.consume(req, d.Name)
}

// checkFor rejects the headers that do not apply to a queue's consumer, or to a stream's reader.
func (req *request) checkFor(name string, streams bool) error {
	switch {
	case req.hasOffset && !streams: // ignoring the offset would consume the messages that the client only wants to read
		return refuseAs(preconditionFailed, fmt.Sprintf("%s needs a stream or a topic that keeps its messages, but '%s' is a queue", argOffset, name))
	case streams && req.mode != ackAuto && req.prefetch == 0:
		return refuseAs(preconditionFailed, fmt.Sprintf("prefetch-count is not set for stream queue '%s'", name))
	}
	return nil
}

// openExchange subscribes to an exchange, through a feed or through the subscription's own queue.
// It binds last, because an auto-delete queue is only safe once it has its consumer.
func (c *connection) openExchange(f *wire.Frame, req *request, d queue.Declaration) (sub *subscription, err error) {
	router, isNamed := c.s.o.Router, f.Text("x-queue-name") != ""
	switch {
	case isNamed:
		d.Name = f.Text("x-queue-name")
	case !d.Durable:
		d.Name = drawName(subscriptionPrefix)
	case req.key.kind != byID:
		return nil, refuse(missingHeader, "Header 'id' is required for durable subscriptions")
	default:
		if d.Name, err = c.durableName(req.from.key, req.key.name); err != nil {
			return nil, err
		}
	}
	b := &exchange.Binding{Namespace: c.vhost, Source: req.from.exchange, Destination: d.Name, Key: req.from.key}
	if req.selector != "" {
		var arguments message.TableBuilder
		arguments.Text(exchange.ArgSelector, req.selector)
		if b.Arguments, err = arguments.Table(); err != nil {
			return nil, err
		}
	}
	if err := router.AllowBinding(c.Waits, c.Rights(), *b); err != nil {
		return nil, err
	}
	if !isNamed && c.mayShare(req, d) {
		if sub, err = c.openFeed(req, d, b); sub != nil || err != nil {
			return sub, err
		}
	}
	if err := router.CheckBinding(c.Waits, *b); err != nil {
		return nil, err
	}
	if sub, err = c.declareAndConsume(req, d); err != nil {
		return nil, err
	}
	sub.binding.Store(b)
	if err := c.bind(sub, *b); err != nil || isNamed || !d.Durable {
		return sub, err
	}
	return sub, c.dropEarlierSelectors(sub.source.Topic(), b)
}

// dropEarlierSelectors removes the bindings with which a durable subscription had other selectors.
func (c *connection) dropEarlierSelectors(t *topic.Topic, present *exchange.Binding) error {
	for _, b := range c.s.o.Router.BindingsTo(t) {
		_, selects := b.Arguments.Get(exchange.ArgSelector)
		if b.Source == present.Source && b.Key == present.Key && !present.Equals(b) && (b.Arguments.IsEmpty() || selects && b.Arguments.Len() == 1) {
			if err := c.s.o.Router.Unbind(c.Waits, b); err != nil {
				return err
			}
		}
	}
	return nil
}

// consume makes a subscription the consumer of a queue, if the client has the permission.
func (c *connection) consume(req *request, name string) (*subscription, error) {
	queues := c.s.o.Queues
	q, err := queues.Find(c.vhost, name, c.owner())
	if err != nil {
		return nil, cmp.Or(queues.Allow(c.Rights(), access.Read, name), err)
	}
	if req.arguments, err = c.declared.Arguments(q, req.arguments); err != nil {
		return nil, err
	}
	sub := c.newSubscription(req, q)
	sub.needs, sub.origin.Streamed = q.RightsToConsume(req.arguments), q.Streams(req.arguments)
	if err := cmp.Or(sub.allow(), req.checkFor(name, sub.origin.Streamed)); err != nil {
		return nil, err
	}
	return sub, c.attach(sub, req.arguments)
}

// attach adds a subscription to its queue and to the connection. It gets nothing until its ledger
// admits it.
func (c *connection) attach(sub *subscription, arguments message.Table) error {
	takesNothing := sub.source.Streams(arguments)
	of, err := sub.source.Consume(c.Waits, queue.Subscription{
		Holder: c.holder, NoAck: sub.NoAck && !takesNothing, Arguments: arguments, Sink: sub, Preclaim: true,
	})
	if err != nil {
		return err
	}
	sub.Queue.Store(of)
	c.listing.Lock()
	defer c.listing.Unlock()
	if c.subscriptions == nil {
		c.subscriptions = map[subscriptionKey]*subscription{}
	}
	c.subscriptions[sub.key] = sub
	if !sub.NoAck {
		if c.settling == nil {
			c.settling = map[uint64]*subscription{}
		}
		c.settling[sub.serial] = sub
	}
	sub.count(1)
	return nil
}

func (c *connection) remove(sub *subscription) {
	sub.ledger.Dismiss(&sub.Consumer)
	if sub.unwatch != nil {
		sub.unwatch()
	}
	c.listing.Lock()
	defer c.listing.Unlock()
	delete(c.subscriptions, sub.key)
	sub.count(-1)
}

// tempQueue returns the queue that a reply-to of /temp-queue refers to. At its first use it
// declares the queue, and subscribes.
func (c *connection) tempQueue(replyTo []byte) (name []byte, err error) {
	sub := c.subscriptions[subscriptionKey{byTempQueue, string(replyTo)}]
	if sub == nil {
		req := &request{key: subscriptionKey{byTempQueue, string(replyTo)}}
		if err := c.admitSubscription(req); err != nil {
			return nil, err
		}
		d := queue.Declaration{Name: drawName("amq.gen-"), ServerNamed: true, Exclusive: true, AutoDelete: true}
		if sub, err = c.declareAndConsume(req, d); err != nil {
			return nil, err
		}
		sub.ledger.Admit(&sub.Consumer)
	}
	return []byte(sub.origin.Topic), nil
}

// unsubscribe acts on UNSUBSCRIBE. The client may still settle the messages that it has received.
func (c *connection) unsubscribe(f *wire.Frame) error {
	key, err := keyOf(f)
	if err != nil {
		return err
	}
	sub := c.subscriptions[key]
	switch {
	case sub == nil && isDurable(f):
		return refuse(noSubscription, "subscribe to '%.255s' first; only then can UNSUBSCRIBE delete its queue", key.name)
	case sub == nil: // Spring also forwards an UNSUBSCRIBE whose SUBSCRIBE it has held back
		return nil
	}
	deletes := isDurable(f) && sub.isDurableOf(f)
	if deletes {
		if err := c.s.o.Queues.Allow(c.Rights(), access.Delete, sub.origin.Topic); err != nil {
			return err
		}
	}
	c.remove(sub)
	c.unsynced = true
	err = sub.Queue.Load().CancelAfter(c.Waits, func() error { return c.beforeLeaving(sub) })
	c.Forget(&sub.Consumer)
	if err == nil && deletes {
		if err = c.settled(); err == nil {
			_, err = c.s.o.Queues.Delete(c.Waits, c.vhost, sub.origin.Topic, c.owner(), false, false)
		}
	}
	c.forgetIfSettled(sub)
	return err
}

// isDurableOf reports whether an UNSUBSCRIBE names the subscription's queue. As in RabbitMQ, only
// the queue of a /topic subscription can be deleted this way.
func (sub *subscription) isDurableOf(f *wire.Frame) bool {
	b, name := sub.binding.Load(), sub.origin.Topic
	if b == nil || !sub.isOfTopic {
		return false
	}
	released, newer := durableNames(b.Key, sub.key.name)
	return name == released || name == newer || name == f.Text("x-queue-name")
}

// beforeLeaving waits for the client's earlier requests that ending some subscriptions must not
// overtake. An auto-delete queue is deleted with its last consumer, and a closing connection
// requeues its messages.
func (c *connection) beforeLeaving(leaving ...*subscription) error {
	for _, sub := range leaving {
		if c.requeues.MayRefusePublishes() || sub.source.Topic().AutoDelete {
			c.publisher.AwaitEarlier()
			break
		}
	}
	return c.settler.Flush()
}
