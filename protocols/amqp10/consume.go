package amqp10

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// distributionCopy is the distribution mode of a source whose messages stay in their queue.
const distributionCopy = "copy"

// defaultOutcome is the outcome of a message that its consumer leaves without an outcome.
var defaultOutcome = wire.State{Kind: wire.Released}

var servedOutcomes = []string{"amqp:accepted:list", "amqp:rejected:list", "amqp:released:list", "amqp:modified:list"}

// attachAttempts limits how often an attach is retried because its subscription's queue was
// deleted.
const attachAttempts = 32

// attachConsumer begins a link on which the client receives.
func (l *link) attachConsumer(a *wire.Attach) error {
	s, c := l.s, l.s.c
	if a.Source == nil {
		if err := l.recoverSubscription(a); err != nil {
			return err
		}
	}
	sel, err := selectionOf(a, "")
	if err != nil {
		return err
	}
	if err := c.settled(); err != nil {
		return err
	}
	if size := a.Source.Filter.Size() + sel.size(); size > linkBytes {
		if err := c.srv.o.Store.Memory().AdmitState(2 * size); err != nil {
			return err
		}
	}
	source := *a.Source
	source.DefaultOutcome, source.Outcomes = defaultOutcome, servedOutcomes
	reply := &wire.Attach{
		Role: wire.Sender, SendMode: a.SendMode, ReceiveMode: a.ReceiveMode, Source: &source, Target: a.Target,
		InitialDeliveryCount: wire.Some(0),
	}
	if !c.fits(l.named(reply)) { // a link whose attach cannot be answered must not create or replace a subscription
		return c.errAttachSize()
	}
	to, err := l.consume(a, sel)
	for attempt := 1; attempt < attachAttempts && l.mayTryAgain(err); attempt++ {
		to, err = l.consume(a, sel)
	}
	if l.mayOnlyUnsubscribe(err) {
		l.accept(reply, unreadable{err})
		return nil
	}
	if err != nil {
		return l.subscription.explain(err)
	}
	s.mu.Lock()
	s.outgoing.consumers[to.of] = to
	s.mu.Unlock()
	c.srv.counts.consumers.Add(1)
	if err := l.bindSubscription(); err != nil {
		to.release(queue.BrokerClosed)
		return err
	}

	if source.Dynamic {
		source.Address = queueAddress(to.origin.Topic)
	}
	l.accept(reply, to)
	if l.binding != nil && l.subscription == nil {
		to.watchBinding(l.binding.Source)
	}
	return nil
}

// consume finds or creates the queue of an attach, and returns the link's consumer.
func (l *link) consume(a *wire.Attach, sel selection) (*consumer, error) {
	c := l.s.c
	name, err := l.sourceQueue(a.Source, &sel)
	if err != nil {
		return nil, err
	}
	q, err := l.findSource(name)
	if err != nil {
		return nil, cmp.Or(c.srv.o.Queues.Allow(c.Rights(), access.Read, name), err)
	}
	copies := a.Source.DistributionMode == distributionCopy
	if isTopic(&a.Source.Terminus) && !strings.HasPrefix(a.Source.Address, "/") {
		copies = false // JMS asks for copies of a topic's messages, and the subscription's queue already holds copies
	}
	if copies && q.Streams(sel.arguments) && !isTopic(&a.Source.Terminus) { // a browser shows the queue's current messages
		if sel, err = selectionOf(a, "first"); err != nil {
			return nil, err
		}
	}
	if sel.arguments, err = c.declared.Arguments(q, sel.arguments); err != nil {
		return nil, err
	}
	to := newConsumer(l, q, a)
	if err := to.subscribe(sel, copies); err != nil {
		to.cancel()
		return nil, err
	}
	return to, nil
}

// findSource returns the queue of a name. For a subscription that is the queue whose definition the
// link has checked, because a later queue of the same name may have a different definition.
func (l *link) findSource(name string) (*queue.Queue, error) {
	if l.subscription != nil {
		return l.subscription.queue, nil
	}
	return l.s.c.srv.o.Queues.Find(l.s.c.vhost, name, l.s.c.owner)
}

// subscribe makes the link a consumer of its queue, a reader of its stream, or a browser.
func (to *consumer) subscribe(sel selection, copies bool) (err error) {
	c, q, t := to.s.c, to.source, to.source.Topic()
	args := sel.arguments
	streams := q.Streams(args)
	to.sieve = sel.sieve
	to.origin = message.Origin{Topic: t.Name, Retained: !t.IsQueue(), Counted: q.Counted(), Streamed: streams}
	// The queue of a subscription holds the link's copies, and would never shrink under a browser.
	to.browses = copies && !streams && to.l.ownQueue == "" && to.l.subscription == nil
	to.needs = q.RightsToConsume(args)
	if to.browses {
		to.needs = access.Read
	}
	if topic.IsReplyName(to.l.ownQueue) {
		to.needs = 0
	}
	if err := c.Rights().Allow(to.needs, access.Topic(t)); err != nil {
		return err
	}
	if err := sel.checkFor(t.Name, streams, to.browses); err != nil {
		return err
	}
	q.NoteReliance(topic.OnExchanges) // most clients of AMQP 1.0 cannot declare anything
	holder := to.s.holder()
	if to.browses {
		to.of, err = q.Browse(c.Waits, to)
		return err
	}
	alone := to.l.subscription != nil && !to.l.subscription.shared
	to.of, err = q.Consume(c.Waits, queue.Subscription{Holder: holder, Exclusive: alone, Arguments: args, Sink: to, Preclaim: true})
	return err
}

// holder returns the holder of the session's messages. Only the reader calls it.
func (s *session) holder() *queue.Holder {
	c, o := s.c, &s.outgoing
	if o.holder == nil {
		holder := c.srv.o.Queues.NewHolder(fmt.Sprintf("amqp %v session %d", c.sock.RemoteAddr(), s.channel), s.expired)
		holder.BackOff()
		s.mu.Lock()
		o.holder, o.consumers, o.waiting = holder, map[*queue.Consumer]*consumer{}, map[*consumer]struct{}{}
		s.mu.Unlock()
	}
	return o.holder
}

// expired detaches a link whose message was requeued after the queue's consumer timeout.
func (s *session) expired(q *queue.Queue, of *queue.Consumer) {
	s.mu.Lock()
	to := s.outgoing.consumers[of]
	s.mu.Unlock()
	if to != nil {
		to.fail(raise(wire.PreconditionFailed, "a delivery of queue '%s' was not settled within the queue's consumer timeout", q.Topic().Name), queue.TimedOut)
	}
}

// fail makes the reader detach the link, whose messages are then requeued for the given reason. It
// is safe for concurrent use.
func (to *consumer) fail(err error, why queue.Why) {
	to.s.c.Post(func() error {
		to.blame = &why
		to.l.detach(err)
		return nil
	})
}

// Cancelled detaches the link of a queue that was deleted.
func (to *consumer) Cancelled(string) {
	to.fail(errDeleted(to.source), queue.BrokerClosed)
}

func errDeleted(q *queue.Queue) error {
	t := q.Topic()
	return &queue.GoneError{Namespace: t.Namespace, Name: t.Name}
}

// Failed detaches a link that has encountered corruption in the log.
func (to *consumer) Failed(err error) {
	to.fail(raise(wire.InternalError, "the broker's log is damaged: %v", err), queue.BrokerClosed)
}

func (to *consumer) recheck() error {
	c := to.s.c
	err := c.Rights().Allow(to.needs, access.Topic(to.source.Topic()))
	if b := to.l.binding; b != nil && err == nil {
		err = c.srv.o.Router.AllowReading(c.Rights(), *b)
	}
	if err != nil {
		to.blame = new(queue.BrokerClosed)
		return err
	}
	to.wake() // the consumer may have been refused credit while it lacked the permission
	return nil
}

// release ends the deliveries, and requeues the link's unsettled messages. The client's earlier
// outcomes are on disk when it returns, unless the connection is lost or uncertainOutcomes was
// called.
func (to *consumer) release(why queue.Why) {
	s, c := to.s, to.s.c
	if to.blame != nil {
		why = *to.blame
	} else if why == queue.ChannelClosed && (!s.silent || s.leaves) {
		why = queue.Nacked // a client that leaves cleanly may only have prefetched the messages
	}
	to.cancel()
	if err := cmp.Or(s.barrier.Abandon(), c.PublishFailure()); err != nil {
		c.uncertainOutcomes(err)
	}
	giveBack := func() error {
		s.mu.Lock()
		s.settleLocked(outcome{kind: requeued, why: queue.Undelivered}, s.dropStalled(to.l))
		s.settleLocked(outcome{kind: requeued, why: why}, s.outgoing.ledger.takeOf(to))
		s.mu.Unlock()
		return s.awaitSettled()
	}
	if to.source.Topic().AutoDelete || s.requeues.MayRefusePublishes() { // the queue may be deleted, or fill up
		c.publisher.AwaitEarlier()
	}
	// A successor needs the requeued messages first. Other queues get them afterwards, or an
	// auto-delete queue could dead-letter them just before it is deleted.
	flush := s.awaitSettled
	if about := to.of.Describe(); about.SingleActive || about.Waiting {
		flush = giveBack
	}
	cancelErr := to.of.CancelAfter(c.Waits, flush)
	err := giveBack()
	if err == nil && amqpconn.IsUnavailable(cancelErr) {
		err = cancelErr
	}

	s.mu.Lock()
	delete(s.outgoing.consumers, to.of)
	delete(s.outgoing.waiting, to)
	s.sendStalled()
	s.mu.Unlock()
	c.srv.counts.consumers.Add(-1)
	if err == nil && why != queue.ConnectionLost {
		err = s.syncOutcomes()
	}
	if err != nil {
		c.uncertainOutcomes(err)
	}
	if err = cmp.Or(err, cancelErr); err != nil && !errors.Is(err, context.Canceled) {
		c.srv.o.log.Warnf("connection %s: messages of link '%s' may be delivered again: %v", c.Name, to.l.name, err)
	}
}

// uncertainOutcomes closes a connection whose outcomes may not be on disk. Until it is closed,
// every detach, end or close is answered with an error, because a normal response tells the client
// that its outcomes are on disk.
func (c *connection) uncertainOutcomes(cause error) {
	if c.uncertain == nil {
		uncertain := explain(raise(wire.ConnectionForced, "settled messages may be delivered again: %s", explain(cause).Description))
		c.uncertain = uncertain
		c.Post(func() error { return uncertain })
	}
}

// releaseDeliveries requeues what an ending session still holds, such as the messages of a
// transaction.
func (s *session) releaseDeliveries(why queue.Why) {
	c, holder := s.c, s.outgoing.holder
	s.mu.Lock()
	s.dropStalled(nil)
	s.mu.Unlock()
	c.consuming.forget(s)
	if holder == nil {
		return
	}
	_ = s.awaitSettled() // closing the holder requeues what could not be settled
	if err := holder.Close(c.Waits, why); err != nil {
		c.srv.o.log.Warnf("connection %s: cannot requeue the messages of session %d yet; will retry: %v", c.Name, s.channel, err)
	}
}

// describeConsumers adds the session's consumers to its description. Any goroutine may call it.
func (s *session) describeConsumers(d *stream.Channel) {
	var all []*queue.Consumer
	s.mu.Lock()
	for of, to := range s.outgoing.consumers {
		all = append(all, of)
		d.Unacknowledged += to.unsettled
		d.Consumers = append(d.Consumers, stream.Consumer{
			Tag: to.l.name, Queue: to.origin.Topic, NoAck: to.presettles, Prefetch: int(min(to.granted, 1<<31-1)), Unacknowledged: to.unsettled,
		})
	}
	s.mu.Unlock()
	for i, of := range all {
		about, c := of.Describe(), &d.Consumers[i]
		c.SingleActive, c.Waiting, c.Timeout, c.Arguments = about.SingleActive, about.Waiting, about.Timeout, about.Arguments.Bytes()
	}
	slices.SortFunc(d.Consumers, func(a, b stream.Consumer) int { return cmp.Compare(a.Tag, b.Tag) })
}
