// Package stompclient is a STOMP 1.2 client for the probe and benchmark commands.
package stompclient

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/protocols/stomp/wire"
)

// Conn is a connection. One goroutine reads, and any goroutine may write.
type Conn struct {
	socket       io.ReadWriter
	parser       wire.Parser
	buffer, rest []byte
}

// Open logs in. An empty vhost is the broker's default.
func Open(socket io.ReadWriter, user, password, vhost string) (*Conn, error) {
	if strings.ContainsAny(user+password+vhost, "\r\n\x00") {
		return nil, errors.New("STOMP cannot carry a login with a line break")
	}
	c := &Conn{socket: socket, buffer: make([]byte, 64<<10)}
	c.parser = wire.Parser{Version: wire.V12, FromServer: true, BodyMax: math.MaxInt32}
	hello := "CONNECT\naccept-version:1.2\nlogin:" + user + "\npasscode:" + password + "\n"
	if vhost != "" {
		hello += "host:" + vhost + "\n"
	}
	if _, err := io.WriteString(socket, hello+"\n\x00"); err != nil {
		return nil, err
	}
	_, err := c.Next()
	return c, err
}

// Append appends a frame. The headers alternate between names and values.
func Append(b []byte, command string, body []byte, headers ...string) []byte {
	e, start := wire.Encoder{Version: wire.V12}, len(b)
	b = e.Begin(b, command)
	for pair := range slices.Chunk(headers, 2) {
		b = wire.AppendHeader(b, wire.V12, pair[0], pair[1])
	}
	if body != nil {
		b = wire.AppendLength(b, len(body))
	}
	return e.End(b, start, body)
}

// Write sends a frame, see Append.
func (c *Conn) Write(command string, body []byte, headers ...string) error {
	_, err := c.socket.Write(Append(nil, command, body, headers...))
	return err
}

// Next returns the next frame, which is valid until the next call. An ERROR frame is an error.
func (c *Conn) Next() (*wire.Frame, error) {
	c.parser.Forget()
	for {
		if len(c.rest) == 0 {
			n, err := c.socket.Read(c.buffer)
			c.rest = c.buffer[:n]
			if n == 0 && err != nil {
				return nil, err
			}
		}
		n, f, err := c.parser.Feed(c.rest)
		c.rest = c.rest[n:]
		switch {
		case f != nil && f.Command == wire.Error:
			return nil, fmt.Errorf("the broker says %q: %q", f.Text("message"), f.Body)
		case f != nil || err != nil:
			return f, err
		}
	}
}

// Load configures the driver of `polylog bench stomp`.
type Load struct {
	URL      string         // stomp://user:password@host:port/vhost, comma-separated for several nodes
	Trust    *x509.CertPool // CAs for stomps://; nil means the system's
	Name     string         // prefix of the names of the queues and of the topic
	Prefetch int            // per consumer of a queue
	Backlog  int            // for a broadcast, the limit on messages that are sent but not delivered
}

// NewDriver returns a bench.Broker. Package bench sets it, so that it need not export the driver.
var NewDriver func(Load) (any, error)
