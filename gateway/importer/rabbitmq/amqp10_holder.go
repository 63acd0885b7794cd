package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
)

const (
	// linksMax is below RabbitMQ's limit on the links of a session.
	linksMax   = 200
	holdingMax = 50
)

// holder implements sidebyside.Holder. An AMQP 1.0 link without credit counts as a consumer but
// gets no messages, which AMQP 0-9-1 cannot do.
type holder struct {
	dial  func(context.Context) (*amqp10Conn, error)
	conns []*holding
}

// holding is a connection with many links. It has its own reader goroutine.
type holding struct {
	*amqp10Conn
	attached chan error // receives the outcome of the attach in progress
	ended    chan struct{}

	mu      sync.Mutex
	links   map[string]*link // keyed by link name; includes links whose detach the broker has not confirmed yet
	byQueue map[string]*link // the attached links
}

type link struct {
	name, queue  string
	ours, theirs uint32 // the link's handles on both sides
	isAnswered   bool
	isDetaching  bool
}

func (h *holder) Holds(queue string) bool {
	return slices.ContainsFunc(h.conns, func(c *holding) bool { return c.find(queue) != nil })
}

func (h *holder) Hold(ctx context.Context, queue string) error {
	h.conns = slices.DeleteFunc(h.conns, func(c *holding) bool {
		select {
		case <-c.ended:
			return true
		default:
			return false
		}
	})
	for _, c := range h.conns {
		if l := c.add(queue); l != nil {
			return c.attach(ctx, l)
		}
	}
	if len(h.conns) == holdingMax {
		return fmt.Errorf("%d queues are already kept alive", holdingMax*linksMax)
	}
	conn, err := h.dial(ctx)
	if err != nil {
		return err
	}
	c := &holding{amqp10Conn: conn, attached: make(chan error, 1), ended: make(chan struct{}), links: map[string]*link{}, byQueue: map[string]*link{}}
	h.conns = append(h.conns, c)
	go c.read()
	return c.attach(ctx, c.add(queue))
}

func (h *holder) Release(queue string) {
	for _, c := range h.conns {
		c.mu.Lock()
		l := c.byQueue[queue]
		delete(c.byQueue, queue)
		if l != nil {
			l.isDetaching = true
			_ = c.send(&wire.Detach{Handle: l.ours, Closed: true}) // if this fails, closing the connection ends the link too
		}
		c.mu.Unlock()
	}
}

func (h *holder) ReleaseAll() {
	for _, c := range h.conns {
		_ = c.send(&wire.Close{}) // the reader notices a failure
		late := time.AfterFunc(time.Second, func() { c.conn.Close() })
		<-c.ended
		late.Stop()
	}
	h.conns = nil
}

func (c *holding) find(queue string) *link {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byQueue[queue]
}

// add returns a link with the lowest free handle, or nil if the connection is full.
func (c *holding) add(queue string) *link {
	c.mu.Lock()
	defer c.mu.Unlock()
	var isTaken [linksMax]bool
	for _, l := range c.links {
		isTaken[l.ours] = true
	}
	handle := slices.Index(isTaken[:], false)
	if handle < 0 {
		return nil
	}
	l := &link{name: linkName(), queue: queue, ours: uint32(handle)}
	c.links[l.name] = l
	return l
}

func (c *holding) attach(ctx context.Context, l *link) error {
	err := c.send(&wire.Attach{
		Name: l.name, Handle: l.ours, Role: wire.Receiver, SendMode: wire.SendUnsettled,
		Source: &wire.Source{Terminus: wire.Terminus{Address: queueAddress(l.queue)}}, Target: &wire.Target{},
	})
	if err == nil {
		select {
		case err := <-c.attached:
			return err
		case <-c.ended:
			err = errors.New("the AMQP 1.0 connection has closed")
		case <-ctx.Done(): // the other links must outlast the caller's session
			c.abandon(l)
			return ctx.Err()
		case <-time.After(importer.AnswerTimeout):
			err = errSilent
		}
	}
	c.conn.Close()
	<-c.ended
	return err
}

// abandon detaches a link for whose outcome nobody waits any more.
func (c *holding) abandon(l *link) {
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case <-c.attached:
	default:
	}
	if c.links[l.name] == l {
		l.isDetaching = true
		delete(c.byQueue, l.queue)
		_ = c.send(&wire.Detach{Handle: l.ours, Closed: true}) // the reader notices a failure
	}
}

func (c *holding) read() {
	defer close(c.ended)
	defer c.drop()
	for {
		body, err := c.nextBody()
		if errors.Is(err, os.ErrDeadlineExceeded) { // an idle connection sends nothing
			continue
		}
		var p wire.Performative
		if err == nil {
			p, _, err = c.decoder.Decode(body)
		}
		if !c.take(p) || err != nil {
			c.mu.Lock()
			defer c.mu.Unlock()
			clear(c.byQueue)
			return
		}
	}
}

// take handles a performative from the broker, and reports whether the connection stays open.
func (c *holding) take(p wire.Performative) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch p := p.(type) {
	case *wire.Attach:
		if l := c.links[p.Name]; l != nil && !l.isAnswered {
			l.theirs, l.isAnswered = p.Handle, true
			if p.Source != nil && !l.isDetaching { // otherwise the broker sends its refusal next
				c.byQueue[l.queue] = l
				c.tell(nil)
			}
		}
	case *wire.Detach:
		for _, l := range c.links {
			if l.isAnswered && l.theirs == p.Handle {
				c.forget(l, p.Error)
			}
		}
	case *wire.End, *wire.Close:
		return false
	}
	return true
}

func (c *holding) forget(l *link, why *wire.Error) {
	delete(c.links, l.name)
	if l.isDetaching {
		return
	}
	_ = c.send(&wire.Detach{Handle: l.ours, Closed: true}) // the next read reports a failure
	if c.byQueue[l.queue] == l {
		delete(c.byQueue, l.queue)
	} else {
		c.tell(endedBy(why))
	}
}

func (c *holding) tell(outcome error) {
	select {
	case c.attached <- outcome:
	default:
	}
}
