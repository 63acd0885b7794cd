// Package websocket transports a byte stream in binary WebSocket frames (RFC 6455), as MQTT
// requires.
//
// Like a TLS connection, a Conn wraps an accepted connection and performs the handshake on the
// first Read. This package is the public wrapper around gateway/internal/wsconn.
package websocket

import (
	"net"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/wsconn"
)

// Options say which clients may connect. The path of the URL does not matter.
type Options struct {
	// Subprotocols must not be empty. A client must offer one of them.
	Subprotocols []string
	// Origins are the web pages that may connect besides those from localhost, each in the form
	// "https://host" or "https://host:port". "*" allows all pages.
	Origins []string
	// OriginRefused is called for each page that is refused, because browsers do not show the
	// reason.
	OriginRefused func(origin string)
}

// Conn is the server's side of a WebSocket connection. One goroutine at a time may call Read; any
// goroutine may call the other methods.
type Conn struct {
	net.Conn
	stream *wsconn.Conn
}

// Server returns the byte stream that the client of conn exchanges over WebSocket.
func Server(conn net.Conn, o *Options) *Conn {
	return &Conn{conn, wsconn.Server(conn, &wsconn.Options{Subprotocols: o.Subprotocols, Origins: o.Origins, OriginRefused: o.OriginRefused})}
}

// IsWebSocket reports true. A front-end shows it to operators.
func (c *Conn) IsWebSocket() bool { return true }

// IsForwarded reports whether the handshake had a header that HTTP proxies add.
func (c *Conn) IsForwarded() bool { return c.stream.IsForwarded() }

// Read returns the payload of the client's frames, and io.EOF after a close frame.
func (c *Conn) Read(p []byte) (int, error) { return c.stream.Read(p) }

// Write sends p as a binary frame. After a timeout, the next Write continues that frame.
func (c *Conn) Write(p []byte) (int, error) { return c.stream.Write(p) }

// SetWriteDeadline implements net.Conn.
func (c *Conn) SetWriteDeadline(t time.Time) error { return c.stream.SetWriteDeadline(t) }

// SetDeadline implements net.Conn.
func (c *Conn) SetDeadline(t time.Time) error { return c.stream.SetDeadline(t) }

// CloseWrite sends a close frame, unless a Write is in progress.
func (c *Conn) CloseWrite() error { return c.stream.CloseWrite() }

// Close sends a close frame if it can, and closes the connection.
func (c *Conn) Close() error { return c.stream.Close() }
