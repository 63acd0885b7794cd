package amqp

import (
	"sync/atomic"

	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
)

// Stats holds the front-end's statistics: counters since it was created, and current values.
type Stats struct {
	Connections int64 // currently open
	Channels    int64 // currently open
	Consumers   int64 // currently active

	Accepted          int64 // connections accepted in total
	HandshakesFailed  int64 // connections that ended before connection.open-ok
	LoginsRefused     int64 // failed handshakes due to the user, the password or the virtual host
	HeartbeatsMissed  int64 // connections closed because the client was silent
	SlowClients       int64 // connections closed because the client did not read
	ConnectionErrors  int64 // connection.close sent for an error
	ChannelErrors     int64 // channel.close sent for an error
	BytesRead         int64
	BytesWritten      int64
	Published         int64 // messages received from publishers
	Confirmed         int64 // basic.ack to publishers, counted in messages
	Refused           int64 // basic.nack to publishers, counted in messages
	Unroutable        int64 // messages that were routed to no queue
	Unbound           int64 // unroutable messages that were dropped; see exchange.ExpectsQueue
	Returned          int64 // unroutable messages that were sent back with basic.return
	Delivered         int64 // messages sent to consumers
	Got               int64 // messages sent in answer to basic.get
	GotNothing        int64 // basic.get on an empty queue
	Acknowledged      int64 // messages acknowledged by consumers
	Requeued          int64 // messages that consumers requeued
	Rejected          int64 // messages rejected without requeue
	PublishCommits    int64 // transactions that published
	SettleCommits     int64 // transactions that acknowledged, requeued or rejected
	PublishersBlocked int64 // times that a connection's publishing had to wait for disk space
}

// counters holds the atomic counters and gauges behind Stats.
type counters struct {
	amqpconn.Counters
	amqpconn.SettleCounters

	connections, channels, consumers                             atomic.Int64
	accepted, handshakesFailed, loginsRefused, heartbeatsMissed  atomic.Int64
	connectionErrors, channelErrors                              atomic.Int64
	published, confirmed, refused, unroutable, unbound, returned atomic.Int64
	delivered, got, gotNothing                                   atomic.Int64

	confirmTimes timing.Histogram
}

// Stats returns the front-end's current statistics.
func (s *Server) Stats() Stats {
	c := &s.counts
	return Stats{
		Connections: c.connections.Load(), Channels: c.channels.Load(), Consumers: c.consumers.Load(),
		Accepted: c.accepted.Load(), HandshakesFailed: c.handshakesFailed.Load(), LoginsRefused: c.loginsRefused.Load(),
		HeartbeatsMissed: c.heartbeatsMissed.Load(), SlowClients: c.SlowClients.Load(), ConnectionErrors: c.connectionErrors.Load(),
		ChannelErrors: c.channelErrors.Load(), BytesRead: c.BytesRead.Load(), BytesWritten: c.BytesWritten.Load(),
		Published: c.published.Load(), Confirmed: c.confirmed.Load(), Refused: c.refused.Load(), Unroutable: c.unroutable.Load(), Returned: c.returned.Load(),
		Unbound:   c.unbound.Load(),
		Delivered: c.delivered.Load(), Got: c.got.Load(), GotNothing: c.gotNothing.Load(),
		Acknowledged: c.Acknowledged.Load(), Requeued: c.Requeued.Load(), Rejected: c.Rejected.Load(),
		PublishCommits: c.PublishCommits.Load(), SettleCommits: c.SettleCommits.Load(), PublishersBlocked: c.PublishersBlocked.Load(),
	}
}

// ConfirmTimes returns how long messages have waited for their confirms.
func (s *Server) ConfirmTimes() timing.Counts { return s.counts.confirmTimes.Counts() }
