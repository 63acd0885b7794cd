package bench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"time"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// AMQP10 drives a broker through AMQP 1.0, with RabbitMQ 4's addresses. It creates and deletes its
// queues through 0-9-1 on the same port. Prefetch is the credit of each link, and AutoAck asks for
// settled deliveries.
type AMQP10 struct{ AMQP }

// Check returns an error if the options are invalid.
func (a *AMQP10) Check() error {
	if a.Prefetch == 0 {
		return errors.New("a link needs a credit of at least 1")
	}
	return a.AMQP.Check()
}

func (a *AMQP10) setup(ctx context.Context, r *round) error {
	if r.load.Exchange != "" || r.load.Feature != "" {
		return errors.New("exchanges and queue features can be benchmarked only over AMQP 0-9-1")
	}
	if err := a.Check(); err != nil {
		return err
	}
	return a.AMQP.setup(ctx, r)
}

func (a *AMQP10) terminus(r *round, queue int) wire.Terminus {
	return wire.Terminus{Address: "/queues/" + url.PathEscape(string(a.queue(r, queue, "")))}
}

// consumer10 has a link to each of its queues. It renews a link's credit when half is used.
type consumer10 struct {
	r     *round
	a     *AMQP10
	l     *link10
	links []receiving10
	done  chan struct{} // closed when run returns

	latency     Histogram
	got         int    // messages received since the last report to the round
	first, last uint32 // the range of deliveries that are not settled yet
	unacked     int
}

type receiving10 struct {
	queue       int
	count, used uint32 // the delivery-count, and the deliveries since the last flow
	id          uint32 // id of the delivery that is being received
	partial     []byte
}

func (a *AMQP10) consumer(ctx context.Context, r *round, index int) (client, error) {
	c := &consumer10{r: r, a: a, done: make(chan struct{})}
	var attaches []*wire.Attach
	for _, q := range r.queuesOf(index) {
		attach := &wire.Attach{Role: wire.Receiver, Source: &wire.Source{Terminus: a.terminus(r, q)}, Target: &wire.Target{}}
		if a.AutoAck {
			attach.SendMode = wire.SendSettled
		}
		attaches, c.links = append(attaches, attach), append(c.links, receiving10{queue: q})
	}
	var err error
	if c.l, err = a.dial10(ctx, r, consumersNode(index, len(a.nodes)), attaches...); err != nil {
		return nil, err
	}
	for i, attach := range attaches {
		c.links[i].count = attach.InitialDeliveryCount.Value
		c.grant(uint32(i))
	}
	return c, nil
}

func (c *consumer10) grant(handle uint32) {
	link := &c.links[handle]
	link.used = 0
	c.l.tell(&wire.Flow{
		NextIncomingID: wire.Some(c.l.nextIn), IncomingWindow: endlessWindow, OutgoingWindow: endlessWindow,
		Handle: wire.Some(handle), DeliveryCount: wire.Some(link.count), LinkCredit: wire.Some(uint32(c.a.Prefetch)),
	})
}

func (c *consumer10) ready(context.Context) error { return nil }

func (c *consumer10) run(context.Context) error {
	defer close(c.done)
	c.l.idle = c.settle
	defer func() { c.r.measured(&c.r.arrive, &c.latency) }()
	for {
		f, payload, err := c.l.next()
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded): // finish has set the deadline
			c.l.conn.SetReadDeadline(time.Time{}) // the read fails too
			c.l.tell(&wire.Close{})
			continue
		case errors.Is(err, net.ErrClosed):
			return nil
		case err != nil:
			return err
		}
		switch f := f.(type) {
		case *wire.Transfer:
			if err := c.take(f, payload); err != nil {
				return err
			}
		case *wire.Flow:
		case *wire.Close: // the broker has now processed all outcomes
			return nil
		default:
			return fmt.Errorf("the broker sent %T to a consumer", f)
		}
	}
}

func (c *consumer10) take(t *wire.Transfer, payload []byte) error {
	if int(t.Handle) >= len(c.links) {
		return fmt.Errorf("the broker delivered on the unknown link %d", t.Handle)
	}
	link := &c.links[t.Handle]
	if t.DeliveryID.Set {
		link.id = t.DeliveryID.Value
	}
	if t.More || len(link.partial) > 0 {
		link.partial = append(link.partial, payload...)
		if t.More {
			return nil
		}
		payload, link.partial = link.partial, link.partial[:0]
	}
	body, again, err := readMessage10(payload)
	if err != nil {
		return err
	}
	c.r.arrivedIn(link.queue, body, again, c.l.heard, &c.latency)
	c.got++
	if !c.a.AutoAck {
		c.accept(link.id)
	}
	link.count++
	if link.used++; 2*int(link.used) >= c.a.Prefetch {
		c.grant(t.Handle)
	}
	return nil
}

// readMessage10 returns the body of a message, and whether it was delivered before.
func readMessage10(payload []byte) (body []byte, again bool, err error) {
	for len(payload) > 0 {
		var section amqptype.Value
		if section, payload, err = amqptype.Parse(payload); err != nil {
			return nil, false, err
		}
		switch code, _ := section.Descriptor().Uint(); code {
		case sectionHeader:
			fields := section.Elements()
			for range 3 { // durable, priority, ttl
				fields.Next()
			}
			isFirst, _ := fields.Next().Bool()
			again = !isFirst
		case sectionData:
			body, _ = section.Bytes()
		}
	}
	return body, again, nil
}

func (c *consumer10) accept(id uint32) {
	if c.unacked > 0 && id != c.last+1 {
		c.acknowledge()
	}
	if c.unacked == 0 {
		c.first = id
	}
	c.last = id
	if c.unacked++; c.unacked >= c.a.Multiple {
		c.acknowledge()
	}
}

func (c *consumer10) acknowledge() {
	d := wire.Disposition{Role: wire.Receiver, First: c.first, Last: c.last, Settled: true, State: wire.State{Kind: wire.Accepted}}
	b, mark := wire.BeginFrame(c.l.out, wire.FrameAMQP, 0)
	c.l.out = wire.EndFrame(d.AppendTo(b), mark, 0)
	c.r.acknowledged.Add(int64(c.unacked))
	c.unacked = 0
}

// settle acknowledges and counts the messages received so far. The consumer calls it before it
// waits for more.
func (c *consumer10) settle() {
	if c.unacked > 0 {
		c.acknowledge()
	}
	if c.got > 0 {
		c.r.received(c.got, c.l.heard)
		c.got = 0
	}
}

// finish interrupts the consumer's read. The consumer then sends its outcomes and closes the
// connection.
func (c *consumer10) finish(ctx context.Context) error {
	if err := c.l.conn.SetReadDeadline(time.Now()); err != nil {
		return err
	}
	limit, cancel := context.WithTimeout(ctx, max(c.r.load.Patience, time.Second))
	defer cancel()
	select {
	case <-c.done:
		return nil
	case <-limit.Done():
		return fmt.Errorf("the broker did not close the connection: %w", limit.Err())
	}
}

func (c *consumer10) close() { c.l.conn.Close() }
