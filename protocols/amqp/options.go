package amqp

import (
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/quota"
)

// Options configure the front-end.
type Options struct {
	Store  *logstore.Store
	Router *exchange.Router
	Queues *queue.View
	// Logins authenticates clients and provides their permissions.
	Logins access.Logins
	Limits Limits
	Quotas *quota.Table // nil: no client is throttled
	// Clients lists the connections for operators, and may refuse a connection. It may be nil.
	Clients *stream.Registry
	Inflow  *stream.Inflow // counts what is published; may be nil
	// HandOver serves a connection that asks for AMQP 1.0, and gets the bytes that were read from it.
	// If it is nil, such a client gets the protocol header of 0-9-1.
	HandOver func(sock net.Conn, read []byte)
	// TimeoutClosesChannel makes a consumer timeout close the channel, as RabbitMQ did until 4.2.
	// Otherwise the consumer is cancelled.
	TimeoutClosesChannel bool

	Node    string           // this node's name, which clients see and which is unique within a cluster
	Epoch   uint64           // the node's epoch in its cluster, which differs between two starts
	Version string           // the broker's version, which clients get in the server properties
	Now     func() time.Time // default time.Now
	// Logger receives the log lines. It may be nil.
	Logger *slog.Logger
	log    logging.Printer // writes to Logger
}

// Limits holds the limits of one connection. A zero field means its default.
type Limits struct {
	FrameMax         int           // maximum frame size, 4096 to 16 MiB; default 131072
	ChannelMax       int           // channels per connection, 1 to 65535; default 2047
	Heartbeat        time.Duration // offered to clients, in whole seconds up to 65535; default 60 s; negative disables it
	MessageMax       int           // maximum body size, up to 63 MiB; default 16 MiB
	PublishBytes     int           // uncommitted bytes above which the connection is not read; default 4 MiB
	WriteBytes       int           // unwritten bytes above which nothing more is delivered; default 1 MiB
	UnackedMax       int           // unacknowledged messages per channel without a prefetch; default 262144
	HandshakeTimeout time.Duration // from the first byte to connection.open-ok; default 10 s
	WriteTimeout     time.Duration // time for a silent client to read the next 256 KiB; default 60 s
	CloseTimeout     time.Duration // time for a client to answer connection.close; default 5 s
}

const (
	frameMaxMost   = 16 << 20
	messageMaxMost = 63 << 20 // a message must fit in one transaction
	// frameMaxBeforeTune limits frames until the frame size is negotiated. It is enough for client
	// properties and a token of 64 KiB.
	frameMaxBeforeTune = 72 << 10
)

func (l Limits) withDefaults() (Limits, error) {
	for _, f := range []struct {
		name               string
		value              *int
		least, most, other int
	}{
		{"FrameMax", &l.FrameMax, wire.FrameMin, frameMaxMost, 128 << 10},
		{"ChannelMax", &l.ChannelMax, 1, 65535, 2047},
		{"MessageMax", &l.MessageMax, 1, messageMaxMost, 16 << 20},
		{"PublishBytes", &l.PublishBytes, 64 << 10, 64 << 20, 4 << 20},
		{"WriteBytes", &l.WriteBytes, 64 << 10, 64 << 20, 1 << 20},
		{"UnackedMax", &l.UnackedMax, 1, 1 << 24, 1 << 18},
	} {
		if *f.value == 0 {
			*f.value = f.other
		}
		if *f.value < f.least || *f.value > f.most {
			return l, fmt.Errorf("limit %s is %d; the allowed range is %d to %d", f.name, *f.value, f.least, f.most)
		}
	}
	for _, f := range []struct {
		name         string
		value        *time.Duration
		other, least time.Duration
	}{
		{"HandshakeTimeout", &l.HandshakeTimeout, 10 * time.Second, time.Millisecond},
		{"WriteTimeout", &l.WriteTimeout, time.Minute, time.Millisecond},
		{"CloseTimeout", &l.CloseTimeout, 5 * time.Second, time.Millisecond},
	} {
		if *f.value == 0 {
			*f.value = f.other
		}
		if *f.value < f.least {
			return l, fmt.Errorf("limit %s is %v; at least %v is needed", f.name, *f.value, f.least)
		}
	}
	switch {
	case l.Heartbeat == 0:
		l.Heartbeat = time.Minute
	case l.Heartbeat < 0:
		l.Heartbeat = 0
	case l.Heartbeat%time.Second != 0 || l.Heartbeat > 65535*time.Second:
		return l, fmt.Errorf("limit Heartbeat is %v; it must be whole seconds, at most 65535, or negative for none", l.Heartbeat)
	}
	return l, nil
}
