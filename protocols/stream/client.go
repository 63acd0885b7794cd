package stream

import (
	"net"
	"strings"
	"sync/atomic"
	"time"
)

// Client is a connection as an operator sees it. A front-end sets the plain fields before it adds
// the client to a Registry, and does not change them afterwards.
type Client struct {
	Protocol    string // with its version, such as "AMQP 0-9-1" or "MQTT 5-0"
	User, Vhost string
	Conn        net.Conn // for its addresses
	Since       int64    // Unix ms; the registry sets it

	// Aliases returns further names of the user, whose limits apply too. It may be nil.
	Aliases func() []string

	// SoleID is an exclusive id, which no other connection of the user in the vhost may have. It may
	// be empty.
	SoleID string
	// IsSilent reports whether a client with a SoleID seems to be gone, so that another may take the
	// id. It does not block, and any goroutine may call it.
	IsSilent func() bool

	// Close ends the connection, and tells the client the reason if the protocol can. It does not
	// block, and any goroutine may call it.
	Close func(reason string)
	// Channels describes the open channels. Any goroutine may call it. It is nil for a protocol
	// without channels.
	Channels func() []Channel

	BytesRead, BytesWritten atomic.Int64
	Blocked                 atomic.Bool // the broker has blocked the client's publishing
	AcksBlocked             atomic.Bool // the client's acks wait for a blocked publish

	about    atomic.Pointer[About]
	channels atomic.Int32 // changes with the registry's lock held
	place    int          // 1-based index in the registry; the registry's lock guards it
}

// About holds what a client has reported about itself, and what it has negotiated with the broker.
type About struct {
	Name             string // AMQP's connection_name, or the client id
	Product, Version string // the Kafka client's software
	Container        string // the container-id of AMQP 1.0
	Properties       []byte // AMQP's field table

	Heartbeat            time.Duration // or MQTT's keep alive; 0 means none
	ChannelMax, FrameMax int32
}

const (
	textKept       = 255
	propertiesKept = 4 << 10
)

// SetAbout keeps a copy of a. It truncates long strings and drops large properties, so that a
// client cannot make the broker hold much for as long as it is connected.
func (c *Client) SetAbout(a About) {
	for _, text := range []*string{&a.Name, &a.Product, &a.Version, &a.Container} {
		if len(*text) > textKept {
			*text = strings.Clone((*text)[:textKept])
		}
	}
	if len(a.Properties) > propertiesKept {
		a.Properties = nil
	}
	a.Properties = append([]byte(nil), a.Properties...)
	c.about.Store(&a)
}

// About returns what SetAbout has kept.
func (c *Client) About() About {
	if a := c.about.Load(); a != nil {
		return *a
	}
	return About{}
}

// ChannelCount returns the number of open channels.
func (c *Client) ChannelCount() int { return int(c.channels.Load()) }

// Channel describes an AMQP channel.
type Channel struct {
	Number                      int
	Confirm, Transactional      bool
	Prefetch, GlobalPrefetch    int
	Unacknowledged, Unconfirmed int
	Consumers                   []Consumer
	Links                       []Link // the links of an AMQP 1.0 session; nil for an AMQP 0-9-1 channel
}

// Link describes a link of AMQP 1.0.
type Link struct {
	Name, Address         string
	Receives              bool // the client is the receiver
	Credit, DeliveryCount uint32
}

// Consumer describes an AMQP consumer.
type Consumer struct {
	Tag, Queue               string
	Exclusive, NoAck         bool
	SingleActive, Waiting    bool // for a queue with a single active consumer, whether this consumer is active or waiting
	Prefetch, Unacknowledged int
	Timeout                  time.Duration // 0 means none
	Arguments                []byte        // a field table
}
