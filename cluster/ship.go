package cluster

import (
	"slices"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
)

// This file implements sending bodies. A large chunk in the bulk send queue is sent directly to the
// nodes as a body. Once a majority of the replicas has synced it, a reference to it is sent through
// the stream, in the send queue's order.

const (
	// keepWait is how long a body waits for a majority without any progress. Its content is then sent
	// through the stream, so the cluster never depends on bodies to accept writes.
	keepWait = time.Second
	// inlineFor is how long bodies are disabled after one times out.
	inlineFor = 5 * time.Second
	// bodyWindowBytes bounds the bodies whose references are not in the replicated log yet.
	bodyWindowBytes = 8 << 20
)

// shipping tracks the bodies that the sender has in flight. The sender's lock guards it.
type shipping struct {
	send      func(roster.Body) // does not block
	copies    []string          // the servers that hold the replicated log; nil: no bodies are sent
	shipments []*shipment
	number    uint64    // number of the last body sent
	bytes     int       // size of the bodies whose references are not committed
	progress  time.Time // when a body last reached its majority
	paused    time.Time // bodies are disabled until this time

	sent, inlined int64
}

// shipment is a body that was sent, but whose reference was not sent yet.
type shipment struct {
	roster.Body
	sent    time.Time
	awaited []string // servers that have not synced it
	needed  int      // acknowledgements still required for a majority
}

// setReplicas sets the servers that hold the replicated log. With nil, large chunks go through the
// stream.
func (o *sender) setReplicas(servers []string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.bodies.copies = servers
}

// kept records that a server has synced a body.
func (o *sender) kept(id roster.BodyID, server string, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range o.bodies.shipments {
		if i := slices.Index(s.awaited, server); s.ID == id && i >= 0 {
			s.awaited = slices.Delete(s.awaited, i, i+1)
			if s.needed--; s.needed == 0 {
				o.bodies.progress = now
				o.wake()
			}
		}
	}
}

// shipsNext reports whether the first chunk of the bulk send queue is to be sent as a body. A small
// chunk qualifies only if it is complete and would otherwise have to wait for the bodies before it.
func (o *sender) shipsNext(now time.Time) bool {
	b, l := &o.bodies, &o.bulk
	if len(l.chunks) == 0 || b.copies == nil || now.Before(b.paused) {
		return false
	}
	complete := len(l.chunks) > 1 || l.count == 0
	return len(l.chunks[0]) >= smallBytes || complete && len(b.shipments) > 0
}

// ship sends bodies until the window is full.
func (o *sender) ship(now time.Time) {
	b := &o.bodies
	for o.shipsNext(now) && len(o.inFlight)+len(b.shipments) < windowChunks && b.bytes+len(o.bulk.chunks[0]) <= bodyWindowBytes {
		if !o.admits(&o.bulk, now) {
			return
		}
		b.number++
		s := &shipment{Body: roster.FinishBody(o.bulk.take(), b.number), sent: now, awaited: slices.Clone(b.copies), needed: len(b.copies)/2 + 1}
		b.shipments, b.bytes = append(b.shipments, s), b.bytes+len(s.Bytes)
		b.sent++
		b.send(s.Body)
		o.freeSpace.Broadcast()
	}
}

// launchReferences appends to bs the references of the bodies that a majority has synced. A body
// that timed out is inlined in its reference.
func (o *sender) launchReferences(bs [][]byte, now time.Time) [][]byte {
	b := &o.bodies
	for len(b.shipments) > 0 {
		s := b.shipments[0]
		name := s.Name()
		if s.needed > 0 {
			if wait := keepWait + o.link.patience(now) + o.disks.times(syncsPerBody); now.Sub(s.sent) < wait || now.Sub(b.progress) < wait {
				break
			}
			name = append(name, s.Content...)
			b.paused = now.Add(inlineFor)
			b.inlined++
		}
		b.shipments = slices.Delete(b.shipments, 0, 1)
		bs = append(bs, o.launch(name, len(s.Bytes), now))
	}
	return bs
}

// bodyCounts returns how many bodies were sent, and how many of them fell back to the stream.
func (o *sender) bodyCounts() (sent, inlined int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.bodies.sent, o.bodies.inlined
}
