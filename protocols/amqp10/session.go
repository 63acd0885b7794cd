package amqp10

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

const (
	// incomingWindow is the number of transfer frames that a client may send ahead. It is renewed as
	// frames are read, because link credit and the socket bound the memory.
	incomingWindow = 1 << 20
	handleMax      = 4095
)

// session is an AMQP session. The broker uses the same channel number as the client.
type session struct {
	c         *connection
	channel   uint16
	handleMax uint32
	links     map[uint32]*link // changed only through connection.show
	last      *link            // the link of the last transfer
	released  bool
	leaves    bool // the client has ended the session or the connection without an error
	requeues  amqpconn.Requeues
	order     amqpconn.Order // orders the session's publishes
	barrier   amqpconn.Barrier
	putOff    *putOff // nil unless a request waits for uploads

	nextIncomingID atomic.Uint32 // the transfer-id of the client's next frame
	sinceWindow    int           // transfer frames since the reader renewed the window
	unconfirmed    atomic.Int64  // published messages whose outcome is not sent yet

	// mu orders the session's frames, and guards the following fields. Only the reader sets silent, so
	// it reads that field without the lock.
	mu             sync.Mutex
	silent         bool   // the session has ended, and nothing more is written for it
	nextOutgoingID uint32 // the transfer-id of the broker's next frame
	remoteWindow   uint32 // transfer frames that the client still accepts
	outgoing       outgoing
}

func (c *connection) begin(channel uint16, b *wire.Begin) error {
	switch {
	case channel > c.channelMax:
		return raise(wire.FramingError, "channel %d is above channel-max, which is %d", channel, c.channelMax)
	case c.sessions[channel] != nil:
		return raise(wire.IllegalState, "channel %d has a session already", channel)
	case b.RemoteChannel.Set:
		return raise(wire.IllegalState, "begin sets remote-channel, but the broker has not started a session")
	}
	if err := c.admitSession(); err != nil {
		return raise(wire.ResourceLimitExceeded, "%v", err)
	}
	s := &session{
		c: c, channel: channel, handleMax: min(b.HandleMax, handleMax), links: map[uint32]*link{},
		remoteWindow: b.IncomingWindow,
	}
	s.barrier.Init(&c.Conn)
	s.order.Barrier = &s.barrier
	s.outgoing.ledger.streamed = &c.streamed
	s.nextIncomingID.Store(b.NextOutgoingID)
	c.show(func() { c.sessions[channel] = s })
	c.srv.counts.sessions.Add(1)
	s.send(&wire.Begin{
		RemoteChannel: wire.Some(uint32(channel)), IncomingWindow: incomingWindow, OutgoingWindow: math.MaxInt32,
		HandleMax: s.handleMax,
	})
	return nil
}

// take handles a frame of the session. The caller passes the error to fail.
func (s *session) take(f frame) error {
	if end, ends := f.performative.(*wire.End); ends {
		s.leaves = end.Error == nil
		s.end(nil)
		s.forget()
		return nil
	}
	if s.silent { // the frame crossed the broker's end frame
		s.c.transactions.doom(transactionOf(f), errCrossed)
		return nil
	}
	err := s.perform(f)
	if err != nil {
		s.c.transactions.doom(transactionOf(f), err)
	}
	return err
}

var errCrossed = raise(wire.IllegalState, "part of the transaction was sent on a link or session that the broker had already closed")

// transactionOf returns the id of the transaction that a frame belongs to, or nil.
func transactionOf(f frame) []byte {
	switch p := f.performative.(type) {
	case *wire.Transfer:
		return p.State.TxnID
	case *wire.Disposition:
		return p.State.TxnID
	}
	return nil
}

func (s *session) perform(f frame) error {
	switch p := f.performative.(type) {
	case *wire.Transfer:
		return s.transfer(p, f.payload)
	case *wire.Disposition:
		if p.Role == wire.Sender {
			return nil // the broker settles first, so it no longer tracks these deliveries
		}
		return s.disposition(p)
	case *wire.Flow:
		return s.flow(p)
	case *wire.Attach:
		return s.attach(p)
	case *wire.Detach:
		return s.detach(p)
	}
	return raise(wire.IllegalState, "this frame type is not allowed on a session")
}

// fail ends the session for an error, which may be nil. It returns an error that ends the
// connection.
func (s *session) fail(err error) error {
	if err == nil {
		return nil
	}
	if s.c.IsGone() || s.c.out.Err() != nil {
		return err
	}
	e := explain(err)
	if isBrokers(e) {
		return e
	}
	s.c.srv.counts.sessionErrors.Add(1)
	s.c.srv.o.log.Infof("connection %s: session %d ends: %v", s.c.Name, s.channel, e)
	s.end(e)
	return nil
}

// end releases the session's resources, and sends end. The session remains until the client's end
// arrives.
func (s *session) end(e *wire.Error) {
	if s.silent {
		return
	}
	s.flushOwn()
	s.silence()
	s.release(requeueReason(e))
	for _, l := range s.links {
		l.deleteOwnQueue()
	}
	if e == nil {
		e = s.unstored()
	}
	if e != nil || s.c.uncertain == nil {
		s.c.out.End(wire.AppendFrame(s.c.out.Begin(), s.channel, &wire.End{Error: s.c.fitting(e)}))
	}
}

// unstored returns the error for the response to the client's end, if a message of the session is
// dropped or still blocked. For pre-settled messages, a clean end is the client's only sign of
// success.
func (s *session) unstored() *wire.Error {
	err := s.barrier.Loss()
	if err == nil && s.c.trusts {
		err = s.barrier.Blockage()
	}
	if err == nil {
		return nil
	}
	return explain(err)
}

func (s *session) forget() {
	c := s.c
	c.show(func() { delete(c.sessions, s.channel) })
	c.last = nil
	c.srv.counts.sessions.Add(-1)
	c.srv.o.Clients.CloseChannel(&c.Listed)
}

// silence stops all further frames of the session.
func (s *session) silence() {
	s.mu.Lock()
	s.silent = true
	s.mu.Unlock()
}

// release ends the links of a silent session, once.
func (s *session) release(why queue.Why) {
	if s.released {
		return
	}
	s.released = true
	for _, l := range s.links {
		l.release(why)
	}
	s.c.transactions.abandon(s)
	s.releaseDeliveries(why)
}

func (s *session) flow(f *wire.Flow) error {
	s.mu.Lock()
	// Frames that the client has not counted yet use up its window. The first frame has the id 0.
	inFlight := s.nextOutgoingID - f.NextIncomingID.Value
	s.remoteWindow = f.IncomingWindow - min(inFlight, f.IncomingWindow)
	s.mu.Unlock()
	s.windowOpened()
	if !f.Handle.Set {
		if f.Echo {
			s.sendFlow(wire.Flow{})
		}
		return nil
	}
	l, err := s.link(f.Handle.Value)
	if err != nil || l.silent {
		return err
	}
	if !f.Properties.Get("txn-id").IsNull() {
		return l.fail(raise(wire.NotImplemented, "transactional acquisition is not supported; settle within the transaction instead"))
	}
	return l.fail(l.end.flow(f))
}

func (s *session) transfer(t *wire.Transfer, payload []byte) (err error) {
	s.nextIncomingID.Add(1)
	if s.sinceWindow++; s.sinceWindow == incomingWindow/2 {
		s.sinceWindow = 0
		s.sendFlow(wire.Flow{})
	}
	l := s.last
	if l == nil || l.handle != t.Handle {
		if l, err = s.link(t.Handle); err != nil {
			return err
		}
		s.last = l
	}
	if l.silent {
		s.c.transactions.doom(t.State.TxnID, errCrossed)
		return nil // the frame crossed the broker's detach
	}
	in, ok := l.end.(*inbound)
	if !ok {
		err = raise(wire.IllegalState, "a receiver has sent a transfer")
	} else {
		err = in.transfer(t, payload)
	}
	if err != nil {
		s.c.transactions.doom(t.State.TxnID, err)
	}
	return l.fail(err)
}

func (s *session) link(handle uint32) (*link, error) {
	if l := s.links[handle]; l != nil {
		return l, nil
	}
	return nil, raise(wire.UnattachedHandle, "no link has the handle %d", handle)
}

// send writes a frame, unless the session has ended. Any goroutine may call it.
func (s *session) send(p wire.Performative) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sendLocked(p)
}

func (s *session) sendLocked(p wire.Performative) {
	if !s.silent {
		s.c.out.End(wire.AppendFrame(s.c.out.Begin(), s.channel, p))
	}
}

// sendFlow writes a flow with the state of the session's windows. The caller sets a link's fields.
func (s *session) sendFlow(f wire.Flow) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sendFlowLocked(f)
}

func (s *session) sendFlowLocked(f wire.Flow) {
	if s.silent {
		return
	}
	f.NextIncomingID, f.IncomingWindow = wire.Some(s.nextIncomingID.Load()), incomingWindow
	f.NextOutgoingID, f.OutgoingWindow = s.nextOutgoingID, math.MaxInt32
	b, mark := wire.BeginFrame(s.c.out.Begin(), wire.FrameAMQP, s.channel)
	s.c.out.End(wire.EndFrame(f.AppendTo(b), mark, 0))
}
