package wsconn

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/gobwas/ws"

	"github.com/polylog-broker/polylog/protocols/stream"
)

// requestMax limits the HTTP request. Browsers send all cookies of the host with it.
const requestMax = 32 << 10

// Options say which clients may connect. The path of the URL does not matter.
type Options struct {
	// Subprotocols must not be empty. A client must offer one of them, unless it is optional.
	Subprotocols        []string
	SubprotocolOptional bool
	// Ranked chooses the subprotocol by the order of Subprotocols, instead of by the client's order.
	Ranked bool
	// Messages also allows text frames from the client, and makes Write expect messages with boundary
	// markers.
	Messages bool
	// Origins are the web pages that may connect besides those from localhost, each in the form
	// "https://host" or "https://host:port". "*" allows all pages.
	Origins []string
	// OriginRefused is called for each page that is refused, because browsers do not show the
	// reason.
	OriginRefused func(origin string)
	// ClientOf returns the client's address, given the handshake's X-Forwarded-For headers. An error
	// refuses the handshake. It may be nil.
	ClientOf func(conn net.Conn, forwardedFor []string) (net.Addr, error)
}

// request is the part of the client's handshake that decides whether it may connect.
type request struct {
	host, origin         string
	browser, subprotocol bool
	forwarded            bool
	forwardedFor         []string
}

func (c *Conn) handshake() error {
	var r request
	upgrader := ws.Upgrader{
		OnHost:   func(host []byte) error { r.host = string(host); return nil },
		OnHeader: r.noteHeader,
		Protocol: func(name []byte) bool {
			r.subprotocol = slices.Contains(c.options.Subprotocols, string(name))
			return r.subprotocol
		},
		OnBeforeUpgrade: func() (ws.HandshakeHeader, error) { return nil, c.admit(r) },
	}
	if c.options.Ranked {
		upgrader.ProtocolCustom = func(offer []byte) (best string, isValid bool) {
			best = c.options.bestOf(string(offer))
			r.subprotocol = best != ""
			return best, true
		}
	}
	limited := struct {
		io.Reader
		io.Writer
	}{io.LimitReader(c.Conn, requestMax), c.Conn}
	if _, err := upgrader.Upgrade(limited); err != nil {
		// The error is not wrapped, because a handshake cannot be continued after a timeout.
		return fmt.Errorf("WebSocket handshake: %v", err)
	}
	c.forwarded.Store(r.forwarded)
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	c.writable = true
	return nil
}

// bestOf returns the first subprotocol that is in a client's list, or "".
func (o *Options) bestOf(offer string) string {
	offered := strings.FieldsFunc(offer, func(r rune) bool { return r == ',' || r == ' ' || r == '\t' })
	if i := slices.IndexFunc(o.Subprotocols, func(name string) bool { return slices.Contains(offered, name) }); i >= 0 {
		return o.Subprotocols[i]
	}
	return ""
}

func (r *request) noteHeader(name, value []byte) error {
	switch string(name) {
	case "Origin":
		r.origin = string(value)
	case "User-Agent":
		r.browser = bytes.HasPrefix(value, []byte("Mozilla/"))
	case "X-Forwarded-For":
		r.forwarded, r.forwardedFor = true, append(r.forwardedFor, string(value))
	default:
		r.forwarded = r.forwarded || isForwardingHeader(strings.ToLower(string(name)))
	}
	return nil
}

// isForwardingHeader looks only at the name, because the client may have chosen the value.
func isForwardingHeader(name string) bool {
	switch name {
	case "forwarded", "via", "x-real-ip", "x-client-ip", "true-client-ip", "cf-connecting-ip":
		return true
	}
	return strings.HasPrefix(name, "x-forwarded-")
}

func (c *Conn) admit(r request) error {
	o := c.options
	if o.ClientOf != nil {
		client, err := o.ClientOf(c.Conn, r.forwardedFor)
		if err != nil {
			return reject(http.StatusBadRequest, err.Error())
		}
		c.client.Store(&client)
	}
	switch {
	case !o.allowsOrigin(r):
		o.OriginRefused(r.origin)
		return reject(http.StatusForbidden, "pages of this origin may not connect")
	case !r.subprotocol && !o.SubprotocolOptional:
		return reject(http.StatusBadRequest, "the client must offer the subprotocol "+o.Subprotocols[0])
	}
	return nil
}

func reject(status int, reason string) error {
	return ws.RejectConnectionError(ws.RejectionStatus(status), ws.RejectionReason(reason))
}

// allowsOrigin keeps foreign web pages out. A browser lets any page open a WebSocket to localhost
// or into a private network, where a broker may need no password.
//
// Some libraries send the broker's own address as their origin, so that origin is allowed, except
// from a browser. This listener serves no pages, so such a page's DNS name must have been rebound
// to the broker. A page can change neither Origin nor User-Agent of a handshake.
func (o *Options) allowsOrigin(r request) bool {
	listed := func(origin string) bool { return origin == "*" || strings.EqualFold(origin, r.origin) }
	if r.origin == "" || slices.ContainsFunc(o.Origins, listed) {
		return true
	}
	page, err := url.Parse(r.origin)
	if err != nil || page.Host == "" {
		return false
	}
	name, broker := page.Hostname(), url.URL{Host: r.host}
	return stream.IsLocalHost(name) || !r.browser && strings.EqualFold(name, broker.Hostname())
}
