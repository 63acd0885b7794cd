package amqp10

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/quota"
)

// Options configures the front-end.
type Options struct {
	Store  *logstore.Store
	Router *exchange.Router
	Queues *queue.View
	Logins access.Logins
	Limits Limits
	Quotas *quota.Table // nil: no client is throttled
	// Clients lists the connections for operators, and may refuse a connection. It may be nil.
	Clients *stream.Registry
	Inflow  *stream.Inflow // counts what is published; may be nil

	Node    string           // the name of this node
	Epoch   uint64           // differs between two starts of a node in a cluster
	Version string           // the broker's version
	Now     func() time.Time // default time.Now
	Logger  *slog.Logger     // may be nil
	log     logging.Printer
}

// Limits holds the limits of one connection. They are the same as for AMQP 0-9-1, whose front-end
// checks their ranges. A zero field means its default.
type Limits struct {
	FrameMax         int           // maximum frame size
	ChannelMax       int           // sessions per connection
	Heartbeat        time.Duration // a client may be silent for twice this long; negative disables the timeout
	MessageMax       int           // maximum size of a message with all its sections
	PublishBytes     int           // limit on the bytes that are published but not committed
	WriteBytes       int           // unwritten bytes above which nothing more is delivered
	UnackedMax       int           // deliveries that a session may leave unsettled
	HandshakeTimeout time.Duration // from the protocol header to open
	WriteTimeout     time.Duration // time for a silent client to read the next 256 KiB
	CloseTimeout     time.Duration // time for a client to answer close
}

func (l Limits) withDefaults() Limits {
	return Limits{
		FrameMax:         cmp.Or(l.FrameMax, 128<<10),
		ChannelMax:       cmp.Or(l.ChannelMax, 2047),
		Heartbeat:        max(cmp.Or(l.Heartbeat, time.Minute), 0),
		MessageMax:       cmp.Or(l.MessageMax, 16<<20),
		PublishBytes:     cmp.Or(l.PublishBytes, 4<<20),
		WriteBytes:       cmp.Or(l.WriteBytes, 1<<20),
		UnackedMax:       cmp.Or(l.UnackedMax, 1<<18),
		HandshakeTimeout: cmp.Or(l.HandshakeTimeout, 10*time.Second),
		WriteTimeout:     cmp.Or(l.WriteTimeout, time.Minute),
		CloseTimeout:     cmp.Or(l.CloseTimeout, 5*time.Second),
	}
}
