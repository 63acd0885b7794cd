package amqp10

import (
	"sync/atomic"

	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
)

// Stats holds the front-end's statistics: current values, and counters since it was created.
type Stats struct {
	Connections, Sessions, Links int64 // currently open
	Publishers, Consumers        int64 // currently attached links

	HandshakesFailed  int64 // connections that ended before they were open
	LoginsRefused     int64 // connections refused for their user, password or vhost
	HeartbeatsMissed  int64 // connections closed because the client was silent
	SlowClients       int64 // connections closed because the client did not read
	ConnectionErrors  int64 // connections closed with an error
	SessionErrors     int64 // sessions ended with an error
	LinkErrors        int64 // links refused or detached with an error
	BytesRead         int64
	BytesWritten      int64
	Published         int64 // messages received from publishers
	Confirmed         int64 // messages with the outcome accepted
	Refused           int64 // messages with the outcome rejected
	Unroutable        int64 // messages that were routed to no queue
	Unbound           int64 // unroutable messages that were dropped, except those of a topic
	Returned          int64 // unroutable messages with the outcome released
	Delivered         int64 // messages sent to consumers
	Acknowledged      int64 // messages that consumers accepted
	Requeued          int64 // messages that consumers requeued
	Rejected          int64 // messages that consumers rejected
	PublishCommits    int64 // transactions of the log that published
	SettleCommits     int64 // transactions of the log that settled
	PublishersBlocked int64 // times that a connection's publishing had to wait
}

type counters struct {
	amqpconn.Counters

	connections, sessions, links, publishers, consumers          atomic.Int64
	handshakesFailed, loginsRefused, heartbeatsMissed            atomic.Int64
	connectionErrors, sessionErrors, linkErrors                  atomic.Int64
	published, confirmed, refused, unroutable, unbound, returned atomic.Int64
	delivered, acknowledged, requeued, rejected, settleCommits   atomic.Int64

	confirmTimes timing.Histogram
}

// Stats returns the front-end's current statistics.
func (s *Server) Stats() Stats {
	c := &s.counts
	return Stats{
		Connections: c.connections.Load(), Sessions: c.sessions.Load(), Links: c.links.Load(),
		Publishers: c.publishers.Load(), Consumers: c.consumers.Load(),
		HandshakesFailed: c.handshakesFailed.Load(), LoginsRefused: c.loginsRefused.Load(),
		HeartbeatsMissed: c.heartbeatsMissed.Load(), SlowClients: c.SlowClients.Load(),
		ConnectionErrors: c.connectionErrors.Load(), SessionErrors: c.sessionErrors.Load(), LinkErrors: c.linkErrors.Load(),
		BytesRead: c.BytesRead.Load(), BytesWritten: c.BytesWritten.Load(),
		Published: c.published.Load(), Confirmed: c.confirmed.Load(), Refused: c.refused.Load(),
		Unroutable: c.unroutable.Load(), Unbound: c.unbound.Load(), Returned: c.returned.Load(),
		Delivered: c.delivered.Load(), Acknowledged: c.acknowledged.Load(), Requeued: c.requeued.Load(), Rejected: c.rejected.Load(),
		PublishCommits: c.PublishCommits.Load(), SettleCommits: c.settleCommits.Load(), PublishersBlocked: c.PublishersBlocked.Load(),
	}
}

// ConfirmTimes returns how long messages have waited for their outcomes.
func (s *Server) ConfirmTimes() timing.Counts { return s.counts.confirmTimes.Counts() }
