package amqp10

import (
	"cmp"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
)

// register adds the connection to the list that operators see. It fails if a connection limit is
// reached.
func (c *connection) register() error {
	l := &c.Listed
	l.Protocol, l.User, l.Vhost, l.Conn = "AMQP 1-0", c.identity.Name, c.vhost, c.sock
	l.Aliases = c.Rights().Aliases
	l.Close = func(reason string) { c.CloseForOperator("Connection forced: " + reason) }
	l.Channels = c.describeSessions
	return c.srv.o.Clients.Add(l)
}

// show makes a change that describeSessions may see. Only the reader changes these fields, so it
// reads them without the lock.
func (c *connection) show(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

// describeSessions shows each session as a channel. Any goroutine may call it.
func (c *connection) describeSessions() []stream.Channel {
	c.mu.Lock()
	sessions := slices.Collect(maps.Values(c.sessions))
	c.mu.Unlock()
	all := make([]stream.Channel, len(sessions))
	for i, s := range sessions {
		// AMQP 0-9-1's channels are numbered from 1, and the API relies on that.
		all[i] = stream.Channel{Number: int(s.channel) + 1, Confirm: true, Unconfirmed: int(s.unconfirmed.Load())}
		s.describeLinks(&all[i])
		s.describeConsumers(&all[i])
	}
	return all
}

// describeLinks describes the session's links. It holds only one lock at a time, so it is outside
// the lock order.
func (s *session) describeLinks(d *stream.Channel) {
	var links []*link
	s.c.mu.Lock()
	for _, l := range s.links {
		if l.end != nil {
			links = append(links, l)
		}
	}
	s.c.mu.Unlock()
	slices.SortFunc(links, func(a, b *link) int { return cmp.Compare(a.handle, b.handle) })

	d.Links = make([]stream.Link, 0, len(links))
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range links {
		if l.silent {
			continue
		}
		shown := stream.Link{Name: l.name, Address: l.address, Receives: true}
		switch end := l.end.(type) {
		case *inbound:
			shown.Receives, shown.Credit, shown.DeliveryCount = false, end.credit(), end.count.Load()
			d.Transactional = d.Transactional || l.address == coordinatorAddress
		case *consumer:
			shown.Credit, shown.DeliveryCount = end.credit.left, end.credit.count
		}
		d.Links = append(d.Links, shown)
	}
}

// coordinatorAddress is shown for a coordinator, which has no address.
const coordinatorAddress = "(transaction coordinator)"

func shownAddress(reply *wire.Attach) string {
	switch {
	case reply.Role == wire.Sender && reply.Source != nil:
		return reply.Source.Address
	case reply.Role == wire.Sender || reply.Target == nil:
		return ""
	case reply.Target.Coordinator:
		return coordinatorAddress
	}
	return reply.Target.Address
}
