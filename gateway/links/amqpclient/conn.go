// Package amqpclient is an AMQP 0-9-1 client for connecting to other brokers. Goroutines can share
// a connection by using one channel each, and their deliveries share a memory budget.
//
// It uses the broker's own codec because client libraries alter properties: they reorder headers,
// and cannot distinguish a missing priority from priority 0. Reconnecting and retrying are up to
// the caller.
//
// Start with channel.go. Dialer.Open opens a channel on a dedicated connection, and Pool.Open opens
// one on a shared connection.
package amqpclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

const (
	frameMax      = 128 << 10
	answerTimeout = 30 * time.Second
	// ownBytes is the default memory budget of a dedicated connection.
	ownBytes = 8 << 20
)

var (
	// ErrSilent means that the broker did not respond in time.
	ErrSilent = errors.New("the broker does not answer")
	// ErrNoChannel means that a shared connection has reached the broker's channel limit.
	ErrNoChannel = errors.New("the broker allows no further channel")
	// ErrBlocked means that the broker has blocked the connection because of a resource alarm.
	ErrBlocked = errors.New("the broker blocks publishers, because it is short of memory or disk space")
)

// Scope says what the broker has closed or refused.
type Scope int

const (
	OfConnection Scope = iota
	OfVhost
	OfChannel
)

// CloseError is the broker's reason for closing a connection or a channel.
type CloseError struct {
	Scope Scope
	Code  wire.Code
	Text  string
}

func (e *CloseError) Error() string { return fmt.Sprintf("%d %s", e.Code, e.Text) }

// Dialer holds the settings for connecting and authenticating to a broker.
type Dialer struct {
	Connect func(context.Context) (net.Conn, error)
	// Check validates the server properties. If it fails, the password is not sent.
	Check          func(server message.Table) error
	Name           string // the connection name shown to the broker's operator
	User, Password string
	IsExternal     bool // authenticate with the client certificate instead of a username
	// Bytes is the memory budget of a connection created by Open. The default is ownBytes.
	Bytes int
	// Heartbeat is the heartbeat interval in whole seconds, or 0 to disable heartbeats. Either side
	// closes the connection after a few silent intervals. With heartbeats, writes have no timeout
	// while the broker blocks them.
	Heartbeat time.Duration
}

func (d Dialer) Open(ctx context.Context, vhost string) (*Channel, error) {
	c, err := d.dial(ctx, vhost, newBudget(cmp.Or(d.Bytes, ownBytes)))
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { c.fail(ctx.Err()) })()
	return c.open()
}

// conn is a connection. It closes when its last channel does.
type conn struct {
	socket     net.Conn
	budget     *budget
	control    *Channel // channel 0
	channelMax uint16
	frameMax   int
	heartbeat  time.Duration
	failed     chan struct{}
	// An alarm blocks only a connection that has published.
	hasPublished, isBlocked atomic.Bool

	writing sync.Mutex // acquired before mu

	mu       sync.Mutex
	channels map[uint16]*Channel // includes channels whose close the broker has not confirmed yet
	lastID   uint16
	users    int   // number of channels not yet closed or dropped by their owners
	err      error // why no more channels can be opened
}

func (d Dialer) dial(ctx context.Context, vhost string, b *budget) (*conn, error) {
	socket, err := d.Connect(ctx)
	if err != nil {
		return nil, err
	}
	c := &conn{socket: socket, budget: b, heartbeat: d.Heartbeat, failed: make(chan struct{})}
	c.control = newChannel(c, 0)
	c.channels = map[uint16]*Channel{0: c.control}
	go c.read()
	defer context.AfterFunc(ctx, func() { c.fail(ctx.Err()) })()
	if err := d.logIn(c, vhost); err != nil {
		c.fail(err)
		return nil, err
	}
	if c.heartbeat > 0 {
		go c.beat()
	}
	return c, nil
}

func (c *conn) beat() {
	ticker := time.NewTicker(c.heartbeat / 2)
	defer ticker.Stop()
	for {
		select {
		case <-c.failed:
			return
		case <-ticker.C:
			c.writing.Lock()
			_ = c.write(wire.HeartbeatFrame) // a failed write closes the connection
			c.writing.Unlock()
		}
	}
}

func (d Dialer) logIn(c *conn, vhost string) error {
	var b message.TableBuilder
	b.Text("connection_name", d.Name)
	b.OpenTable("capabilities")
	b.Bool("consumer_cancel_notify", true)
	b.Bool("authentication_failure_close", true)
	b.Bool("connection.blocked", true)
	b.Close()
	properties, _ := b.Table() // the table is always well formed
	if err := c.write([]byte(wire.Header0091)); err != nil {
		return err
	}
	start, err := Await[*wire.ConnectionStart](c.control)
	if err != nil {
		return err
	}
	server, _, _ := message.ParseTable(start.ServerProperties) // a malformed table is treated as empty
	if err := d.Check(server); err != nil {
		return err
	}
	mechanism, response := "PLAIN", "\x00"+d.User+"\x00"+d.Password
	if d.IsExternal {
		mechanism, response = "EXTERNAL", ""
	}
	tune, err := Call[*wire.ConnectionTune](c.control, &wire.ConnectionStartOk{
		ClientProperties: properties.Bytes(), Mechanism: []byte(mechanism), Response: []byte(response), Locale: []byte("en_US"),
	})
	if err != nil {
		return err
	}
	c.channelMax, c.frameMax = cmp.Or(tune.ChannelMax, math.MaxUint16), int(min(cmp.Or(tune.FrameMax, frameMax), frameMax))
	if err := c.control.Send(&wire.ConnectionTuneOk{ChannelMax: c.channelMax, FrameMax: uint32(c.frameMax), Heartbeat: uint16(c.heartbeat / time.Second)}); err != nil {
		return err
	}
	_, err = Call[*wire.ConnectionOpenOk](c.control, &wire.ConnectionOpen{VirtualHost: []byte(vhost)})
	if e, ok := errors.AsType[*CloseError](err); ok {
		return &CloseError{OfVhost, e.Code, e.Text}
	}
	return err
}

// open returns a new channel, or errEnded if the connection is already closed.
func (c *conn) open() (*Channel, error) {
	if c.isBlocked.Load() && !c.hasFailed() {
		return nil, ErrBlocked
	}
	ch, err := c.add()
	if err != nil {
		return nil, err
	}
	if _, err := Call[*wire.ChannelOpenOk](ch, &wire.ChannelOpen{}); err != nil {
		if errors.Is(err, ErrSilent) && !c.isBlocked.Load() { // a slow queue cannot cause this timeout, so the connection is dead
			c.fail(err)
		}
		ch.Drop()
		return nil, err
	}
	return ch, nil
}

var errEnded = errors.New("the connection has ended")

func (c *conn) add() (*Channel, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.err != nil:
		return nil, errEnded
	case len(c.channels) > int(c.channelMax):
		return nil, ErrNoChannel
	}
	// Cycle through the IDs, so that a late frame for a closed channel does not reach a new one.
	for c.lastID = c.lastID%c.channelMax + 1; c.channels[c.lastID] != nil; {
		c.lastID = c.lastID%c.channelMax + 1
	}
	ch := newChannel(c, c.lastID)
	c.channels[ch.id], c.users = ch, c.users+1
	return ch, nil
}

// leave decrements the reference count, and reports whether the caller must close the connection.
func (c *conn) leave() (wasLast bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.users--; c.users == 0 {
		c.err = errEnded
	}
	return c.users == 0
}

func (c *conn) hasFailed() bool {
	select {
	case <-c.failed:
		return true
	default:
		return false
	}
}

func (c *conn) write(frames []byte) (err error) {
	if c.heartbeat == 0 {
		err = c.socket.SetWriteDeadline(time.Now().Add(answerTimeout))
	}
	if err == nil {
		_, err = c.socket.Write(frames)
	}
	if err != nil { // a partial frame may have been sent
		c.fail(err)
	}
	return err
}

// fail closes the connection and its channels. Only the first error is kept.
func (c *conn) fail(why error) {
	c.mu.Lock()
	channels := c.channels
	c.channels, c.err = nil, why
	for _, ch := range channels {
		ch.fail(why)
	}
	c.mu.Unlock()
	if channels != nil {
		close(c.failed)
		c.socket.Close()
	}
}
