package amqp10

import (
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// link is an AMQP link. The broker uses the same handle as the client.
type link struct {
	s        *session
	handle   uint32
	name     string
	address  string            // the address of the broker's end, for listings; set together with end
	end      endpoint          // nil if the link was refused
	answered bool              // the client was told that the link is accepted
	ownQueue string            // the queue that is deleted with the link, if any
	binding  *exchange.Binding // set if the link subscribes to an exchange; immutable once end is set
	// subscription is nil unless the link's subscription is durable or shared.
	subscription *subscription
	// silent means that the link has ended, and nothing more is written for it. The session's lock
	// guards it. Only the reader sets it, so the reader may read it without the lock.
	silent bool
}

// endpoint is the broker's end of a link. The reader calls its methods, and holds no lock.
type endpoint interface {
	// flow handles the link's part of a flow frame. An error detaches the link.
	flow(f *wire.Flow) error
	// recheck is called after a permission change. An error detaches the link.
	recheck() error
	// release releases the link's resources. It is called once, after the link is silenced.
	release(why queue.Why)
}

func (s *session) attach(a *wire.Attach) error {
	switch {
	case a.Handle > s.handleMax:
		return raise(wire.FramingError, "handle %d is above handle-max, which is %d", a.Handle, s.handleMax)
	case s.links[a.Handle] != nil:
		return raise(wire.HandleInUse, "a link has the handle %d already", a.Handle)
	}
	// A refused link stays until the client detaches it, so this refusal has to end the session.
	if err := s.admitLink(a); err != nil {
		return err
	}
	l := &link{s: s, handle: a.Handle, name: a.Name}
	if !s.c.fits(l.named(refusal(a))) {
		return s.c.errAttachSize()
	}
	s.c.show(func() { s.links[l.handle] = l })
	s.c.srv.counts.links.Add(1)
	err := l.connect(a)
	if err == nil && !l.answered {
		err = s.c.errAttachSize()
	}
	if !l.answered {
		s.send(l.named(refusal(a)))
	}
	if err := l.fail(err); err != nil {
		return err
	}
	return s.c.out.Await()
}

// connect finds the link's endpoint, which answers the attach.
func (l *link) connect(a *wire.Attach) error {
	switch {
	case a.Unsettled.Len() > 0 || a.IncompleteUnsettled:
		return raise(wire.NotImplemented, "link resumption is not supported; attach without unsettled deliveries")
	case a.Role == wire.Sender && a.Target != nil && a.Target.Address == managementAddress,
		a.Role == wire.Receiver && a.Source != nil && a.Source.Address == managementAddress:
		return l.attachManagement(a)
	case a.Role == wire.Receiver:
		return l.attachConsumer(a)
	case a.Target != nil && a.Target.Coordinator:
		return l.attachCoordinator(a)
	}
	return l.attachPublisher(a)
}

// refusal returns an attach without a terminus at the broker's end, which tells the client that a
// detach follows.
func refusal(a *wire.Attach) *wire.Attach {
	reply := &wire.Attach{Role: !a.Role, SendMode: a.SendMode, ReceiveMode: a.ReceiveMode}
	if reply.Role == wire.Sender {
		reply.InitialDeliveryCount = wire.Some(0)
	}
	return reply
}

// accept gives the link its endpoint, and answers the attach unless the frame would be too large.
func (l *link) accept(reply *wire.Attach, e endpoint) {
	l.s.c.show(func() { l.end, l.address = e, shownAddress(reply) })
	l.answered = l.s.c.fits(l.named(reply))
	if l.answered {
		l.s.send(reply)
	}
}

func (l *link) named(reply *wire.Attach) *wire.Attach {
	reply.Name, reply.Handle = l.name, l.handle
	return reply
}

// sessionError is an error of a link that ends its session.
type sessionError struct{ error }

func (e sessionError) Unwrap() error { return e.error }

// fail detaches the link for an error, which may be nil. It returns the errors that end the session
// or the connection.
func (l *link) fail(err error) error {
	if err == nil {
		return nil
	}
	if errtype.Is[sessionError](err) || isBrokers(explain(err)) {
		return err
	}
	l.detach(err)
	return nil
}

// detach ends the link with an error, unless it has already ended. The handle stays in use until
// the client answers. Only the reader calls it.
func (l *link) detach(err error) {
	if l.silent {
		return
	}
	c, e := l.s.c, explain(err)
	c.srv.counts.linkErrors.Add(1)
	c.srv.o.log.Infof("connection %s: link %.*q is detached: %v", c.Name, nameShown, l.name, e)
	l.close(requeueReason(e))
	l.s.send(&wire.Detach{Handle: l.handle, Closed: true, Error: c.fitting(e)})
}

func (s *session) detach(d *wire.Detach) error {
	l, err := s.link(d.Handle)
	if err != nil {
		return err
	}
	if !l.silent {
		l.close(requeueReason(nil))
		answer := wire.Detach{Handle: l.handle, Closed: d.Closed}
		if d.Closed && d.Error == nil {
			if err := l.unsubscribe(); err != nil && isBrokers(explain(err)) {
				return err
			} else if err != nil {
				s.c.srv.o.log.Infof("connection %s: link %.*q was closed, but its subscription could not be deleted: %v", s.c.Name, nameShown, l.name, err)
				answer.Error = s.c.fitting(explain(err))
			}
		}
		if answer.Error != nil || s.c.uncertain == nil {
			s.send(&answer)
		}
	}
	s.c.show(func() { delete(s.links, l.handle) })
	s.last = nil
	return nil
}

func (l *link) close(why queue.Why) {
	if l.publishes() {
		l.s.flushOwn()
	}
	l.release(why)
	l.deleteOwnQueue()
}

func (l *link) publishes() bool {
	in, ok := l.end.(*inbound)
	return ok && in.publishes
}

// release silences the link and its endpoint, once.
func (l *link) release(why queue.Why) {
	if l.silent {
		return
	}
	l.s.mu.Lock()
	l.silent = true
	l.s.mu.Unlock()
	l.s.c.srv.counts.links.Add(-1)
	if l.end != nil {
		l.end.release(why)
	}
}
