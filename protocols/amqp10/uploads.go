package amqp10

import (
	"bytes"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
)

// A request waits for earlier publishes, and those for direct queues wait for an upload. The reader
// puts such a request off, so that the other sessions go on. Flows of its own session are kept
// behind it, because clients give credit without waiting for the attach's answer. Any other frame
// of the session waits for it.

// putOffMax bounds the bytes of a session's frames that are put off, because no budget counts them.
const putOffMax = 4 << 10

// putOff is a request that waits for uploads, and the flows behind it.
type putOff struct {
	frames []frame
	bytes  int
	await  func() (ended bool)
}

// request acts on a frame of the session, now or after the uploads that it follows. The error ends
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
		s.releaseConsumers() // the client drops what is delivered from now on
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

// uploadsBefore reports whether a frame is a request that waits for publishes. The function waits
// for the uploads that it must follow, and is nil if there are none.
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
	case *wire.Detach: // it cannot show the messages of other sessions, and neither can an end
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
	f.performative, f.payload, _ = new(wire.Decoder).Decode(f.body) // it was decoded before
	r.frames, r.bytes = append(r.frames, f), r.bytes+len(f.body)
	return true
}

// resume acts on the frames that the session has put off, if any. The error ends the connection.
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

// takePast acts on a request, which waits for no upload if those that it follows have ended.
func (s *session) takePast(ended bool, f frame) error {
	s.c.passesUploads = ended
	defer func() { s.c.passesUploads = false }()
	return s.fail(s.take(f))
}

// releaseConsumers ends the deliveries of a session whose orderly end is put off.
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
