package replies

import (
	"crypto/sha256"
	"sync"
)

// sendersMax bounds a History to about 50 KiB. Replies of further senders go through the log,
// because forgetting a sender could deliver its last reply twice.
const sendersMax = 1024

// History records what the consumer of a reply queue has received. The zero value is that of a new
// queue. It is not safe for concurrent use.
type History struct {
	next int64 // the offset after the last stored reply that has reached the consumer
	// accepted holds each sender's last accepted offer. Earlier ones are not needed: after an offer
	// with a stored copy, the sender's offers are refused until that copy has been read.
	accepted map[Sender]uint64
}

// MayAccept reports whether an offered reply may be delivered now. With a higher offset, it would
// overtake a stored reply. With a lower one, its own stored copy may have been delivered.
func (h *History) MayAccept(o Offer) bool {
	return o.Next == h.next && (len(h.accepted) < sendersMax || h.accepted[o.ID.Sender] > 0)
}

// NoteAccepted records the delivery of an offered reply.
func (h *History) NoteAccepted(id ID) {
	if h.accepted == nil {
		h.accepted = map[Sender]uint64{}
	}
	h.accepted[id.Sender] = id.Number
}

// WasAccepted reports whether a stored reply with this ID is a duplicate.
func (h *History) WasAccepted(id ID) bool { return id.Number > 0 && h.accepted[id.Sender] == id.Number }

// NoteStored records that a stored reply was delivered, or dropped as a duplicate.
func (h *History) NoteStored(offset int64) { h.next = max(h.next, offset+1) }

// Senders issues a node's IDs. It reuses senders, so a History grows with the number of concurrent
// offers, and not with the number of connections. It is safe for concurrent use.
type Senders struct {
	mu   sync.Mutex
	idle []ID // the last ID of each sender without an offer in progress
}

// Acquire returns the ID for an offer. If it needs a new sender, it calls unique for bytes that no
// other call in the cluster returns.
func (s *Senders) Acquire(unique func() []byte) (id ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.idle); n > 0 {
		id, s.idle = s.idle[n-1], s.idle[:n-1]
	} else {
		sum := sha256.Sum256(unique())
		id.Sender = Sender(sum[:])
	}
	id.Number++
	return id
}

// Release allows the sender's next offer. Do not call it if the offer's copy may still be stored.
func (s *Senders) Release(id ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idle = append(s.idle, id)
}
