package amqp10

import (
	"bytes"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
)

// A request waits for earlier publishes, and publishes to direct queues wait for an upload. The
// reader defers such a request, so that the other sessions continue. Flows of the same session are
// queued behind it, because clients grant credit without waiting for the attach response. Any other
// frame of the session waits for it.

// putOffMax limits the size of a session's deferred frames, because no budget counts them.
const putOffMax = 4 << 10

// putOff is a deferred request, which waits for uploads, with the flows that follow it.
type putOff struct {
	frames []frame
	bytes  int
	await  func() (ended bool)
}

// request handles a session's frame, either now or after the uploads that precede it. An error ends
// the connection.
func (s *session) request(f frame) error {
	if r := s.putOff; r != nil {
		if _, isFlow := f.performative.(*wire.Flow); isFlow && r.add(f) {
			return nil
		}
		if err := s.resume(); err != nil {
			return err
		}
		return s.c.take(f) // the request may have ended the session
	}
	c := s.c
	await, waits := s.uploadsBefore(f)
	if !waits {
		return s.fail(s.take(f))
	}
	r := &putOff{await: await}
	if await == nil || len(c.sessions) == 1 || !r.add(f) {
		return s.takePast(await == nil, f)
	}
	if _, ends := f.performative.(*wire.End); ends {
		s.releaseConsumers() // the client discards any further deliveries
	}
	s.putOff = r
	c.awaiting.Go(func() {
		await()
		c.Post(func() error {
			if s.putOff != r {
				return nil
			}
			return s.resume()
		})
	})
	return nil
}

// uploadsBefore reports whether a frame is a request that waits for publishes. The returned
// function waits for the uploads that precede the request, and is nil if there are none.
func (s *session) uploadsBefore(f frame) (await func() (ended bool), waits bool) {
	publisher := &s.c.publisher
	if s.silent {
		return nil, false
	}
	switch p := f.performative.(type) {
	case *wire.Transfer:
		l := s.last
		if l == nil || l.handle != p.Handle {
			l = s.links[p.Handle]
		}
		if l != nil && l.address == managementAddress && !p.More {
			return publisher.Uploads(nil), true
		}
	case *wire.Attach:
		if p.Role == wire.Receiver {
			return publisher.Uploads(nil), true
		}
	case *wire.Detach: // neither a detach nor an end can reveal other sessions' messages
		if l := s.links[p.Handle]; l != nil && l.publishes() {
			return publisher.Uploads(&s.order), true
		}
	case *wire.End:
		if p.Error == nil {
			return publisher.Uploads(&s.order), true
		}
	}
	return nil, false
}

// add keeps a copy of a frame, and reports false if there is no room for it.
func (r *putOff) add(f frame) bool {
	if r.bytes+len(f.body) > putOffMax {
		return false
	}
	f.body = bytes.Clone(f.body)
	f.performative, f.payload, _ = new(wire.Decoder).Decode(f.body) // the frame was already decoded once
	r.frames, r.bytes = append(r.frames, f), r.bytes+len(f.body)
	return true
}

// resume handles the session's deferred frames, if any. An error ends the connection.
func (s *session) resume() error {
	r := s.putOff
	if r == nil {
		return nil
	}
	s.putOff = nil
	if err := s.takePast(r.await(), r.frames[0]); err != nil {
		return err
	}
	for _, flow := range r.frames[1:] {
		if err := s.c.take(flow); err != nil {
			return err
		}
	}
	return nil
}

// takePast handles a request. The request waits for no upload if the uploads that preceded it have
// finished.
func (s *session) takePast(ended bool, f frame) error {
	s.c.passesUploads = ended
	defer func() { s.c.passesUploads = false }()
	return s.fail(s.take(f))
}

// releaseConsumers stops the deliveries of a session whose clean end is deferred.
func (s *session) releaseConsumers() {
	for _, l := range s.links {
		if _, consumes := l.end.(*consumer); consumes {
			l.release(requeueReason(nil))
		}
	}
}

// flush waits for the connection's publishes, or only for those that need no upload.
func (c *connection) flush(passesUploads bool) error {
	if passesUploads {
		return c.publisher.FlushPlain()
	}
	return c.publisher.Flush()
}

// flushOwn waits for the session's publishes, and for no upload of another session.
func (s *session) flushOwn() {
	s.c.flush(s.c.publisher.Uploads(&s.order) == nil) // after a failure the publisher ends the connection
}
