package session

// A bridge uses its session's packet identifiers at the remote broker, so the session's saved QoS 2
// state covers both ends. These methods let it keep both ends consistent across connections.

// NextPacketID returns an identifier that no delivery uses until the identifiers wrap around. It
// may be called from any goroutine.
func (s *Session) NextPacketID() uint16 {
	s.mu.Lock()
	defer s.mu.Unlock()
	var f flight
	s.flights.number(&f)
	return f.packetID()
}

// Uncompleted returns the identifiers of the QoS 2 deliveries that wait for PUBCOMP.
func (s *Session) Uncompleted() (ids []uint16) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.flights.sent.all() {
		if f.released {
			ids = append(ids, f.packetID())
		}
	}
	return ids
}

// ReleaseAll forgets the identifiers of the QoS 2 publishes that wait for PUBREL. A sender that has
// lost its state reuses them, and its new messages would be dropped as duplicates.
func (s *Session) ReleaseAll() error {
	if len(s.incoming) == 0 {
		return nil
	}
	packets := make([]Incoming, len(s.incoming))
	for i, id := range s.incoming {
		packets[i] = Incoming{PacketID: id, Release: true}
	}
	return s.Publish(packets)
}
