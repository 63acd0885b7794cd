package amqp

import (
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/protocols/stream"
)

// register adds an open connection to the list that operators see. It fails if a connection limit
// is reached.
func (c *connection) register() error {
	l, about := &c.Listed, c.Listed.About()
	about.Heartbeat, about.ChannelMax, about.FrameMax = c.heartbeat, int32(c.channelMax), int32(c.frameMax)
	l.SetAbout(about)
	l.Protocol, l.User, l.Vhost, l.Conn = "AMQP 0-9-1", c.identity.Name, c.vhost, c.sock
	l.Aliases = c.Rights().Aliases
	l.Close, l.Channels = c.CloseForOperator, c.describeChannels
	return c.s.o.Clients.Add(l)
}

// show makes a change that describeChannels may see. Only the reader changes these fields, so it
// reads them without the lock.
func (c *connection) show(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

func (c *connection) describeChannels() []stream.Channel {
	c.mu.Lock()
	channels := slices.Collect(maps.Values(c.channels))
	c.mu.Unlock()
	all := make([]stream.Channel, len(channels))
	for i, ch := range channels {
		all[i] = ch.describe()
	}
	return all
}

// describe holds only one lock at a time, so it is outside the lock order.
func (ch *channel) describe() stream.Channel {
	c, l := ch.c, &ch.ledger
	c.mu.Lock()
	d := stream.Channel{Number: int(ch.id), Confirm: ch.confirming, Transactional: ch.transactional, Prefetch: ch.prefetch}
	consumers := slices.Collect(maps.Values(ch.consumers))
	c.mu.Unlock()

	answered := ch.answered.Load() // load this before the sequence number, which is never lower
	d.Unconfirmed = int(ch.sequence.Load() - answered)

	for _, to := range consumers {
		s := to.Queue.Load().Describe()
		d.Consumers = append(d.Consumers, stream.Consumer{
			Tag: string(to.tag), Queue: to.origin.Topic, NoAck: to.NoAck, Prefetch: to.Limit, Exclusive: s.Exclusive,
			SingleActive: s.SingleActive, Waiting: s.Waiting, Timeout: s.Timeout, Arguments: s.Arguments.Bytes(),
		})
	}

	d.GlobalPrefetch, d.Unacknowledged = l.Prefetch(), l.Unsettled()
	for i, to := range consumers {
		d.Consumers[i].Unacknowledged = l.UsedBy(&to.Consumer)
	}
	return d
}
