package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"
)

const (
	// closeTimeout is short because callers expect Close not to block. It expires only when the
	// socket's buffer is full.
	closeTimeout = 100 * time.Millisecond
	// lingerTimeout is how long a rejected client has to read the TLS alert.
	lingerTimeout = time.Second
)

// ErrLeft means that a client disconnected before its handshake was complete, as a port probe does.
var ErrLeft = errors.New("the client disconnected during the handshake")

// Server performs TLS handshakes with the current certificates of a Source.
type Server struct {
	Source     *Source
	ClientAuth tls.ClientAuthType
	NameFrom   string // a value of tls.name_from
	Timeout    time.Duration

	mu     sync.Mutex
	set    *Set
	config *tls.Config // the configuration for the field set

	watched sync.Map // the open connections (*Conn) whose certificates can be revoked
	swept   *Set     // the Set at the last call of CloseRevoked
}

// Config returns the configuration for a new connection. Each Set has its own, with its own session
// ticket keys, so that no session outlives the CA that admitted it.
func (s *Server) Config() *tls.Config {
	s.mu.Lock()
	defer s.mu.Unlock()
	if set := s.Source.Current(); set != s.set {
		s.set, s.config = set, &tls.Config{
			Certificates: []tls.Certificate{*set.Certificate}, ClientAuth: s.ClientAuth, ClientCAs: set.Authorities,
			MinVersion: tls.VersionTLS12, DynamicRecordSizingDisabled: true,
			VerifyConnection: func(c tls.ConnectionState) error { return set.revoked.check(c.VerifiedChains) },
		}
	}
	return s.config
}

// Accept performs the handshake on a new connection. If that fails, it closes the connection.
func (s *Server) Accept(ctx context.Context, raw net.Conn) (*Conn, error) {
	c := &Conn{Conn: tls.Server(raw, s.Config()), server: s}
	raw.SetDeadline(time.Now().Add(s.Timeout)) // the handshake fails too
	if err := c.HandshakeContext(ctx); err != nil {
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			linger(raw)
		}
		raw.Close() // the connection is closed either way
		return nil, s.explain(err)
	}
	raw.SetDeadline(time.Time{}) // the first read fails too
	state := c.ConnectionState()
	c.serverName = state.ServerName
	if len(state.VerifiedChains) > 0 {
		c.name = nameOf(state.VerifiedChains[0][0], s.NameFrom)
		if err := s.watch(c, state.VerifiedChains); err != nil {
			c.Close() // the connection is closed either way
			return nil, err
		}
	}
	return c, nil
}

// linger reads until the client closes. Closing a socket with unread input resets the connection,
// and the client could lose the alert.
func linger(raw net.Conn) {
	if closeWrite(raw) == nil && raw.SetReadDeadline(time.Now().Add(lingerTimeout)) == nil {
		io.CopyN(io.Discard, raw, 64<<10) // the connection is closed next, so errors do not matter
	}
}

func closeWrite(raw net.Conn) error {
	if half, ok := raw.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

func (s *Server) explain(err error) error {
	header, isHeader := errors.AsType[tls.RecordHeaderError](err)
	unverified, isUnverified := errors.AsType[*tls.CertificateVerificationError](err)
	op, isOp := errors.AsType[*net.OpError](err)
	switch {
	case isHeader && header.Conn != nil:
		return errors.New("the client sent plain text to a TLS port")
	case isUnverified && len(unverified.UnverifiedCertificates) > 0:
		return fmt.Errorf("the client's certificate %.200q is refused: %w", unverified.UnverifiedCertificates[0].Subject, unverified.Err)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("the client did not complete the handshake within %v", s.Timeout)
	case isOp && op.Op == "remote error":
		return fmt.Errorf("the client aborted the handshake (%w); check that it trusts the broker's certificate for this host name", op.Err)
	case errors.Is(err, io.EOF), errors.Is(err, context.Canceled), isOp && (op.Op == "read" || op.Op == "write"):
		return ErrLeft
	}
	return err
}

// Conn is a client's connection after its handshake.
type Conn struct {
	*tls.Conn
	name, serverName string
	server           *Server
	chains           [][]*x509.Certificate // nil unless the server watches the connection
}

// CertificateName returns the name in the client's verified certificate, or "".
func (c *Conn) CertificateName() string { return c.name }

func (c *Conn) IsEncrypted() bool { return true }

// ServerName returns the host name that the client asked for (SNI), or "".
func (c *Conn) ServerName() string { return c.serverName }

// CloseWrite closes the write side of both the TLS stream and the socket, because some clients
// notice only the socket's.
func (c *Conn) CloseWrite() error {
	if err := c.Conn.CloseWrite(); err != nil {
		return err
	}
	return closeWrite(c.NetConn())
}

// Close closes the connection with a short timeout. Package tls would wait 5 s for a client that
// reads nothing.
func (c *Conn) Close() error {
	c.server.watched.Delete(c)
	cut := time.AfterFunc(closeTimeout, func() { c.NetConn().Close() }) // the connection is closed either way
	defer cut.Stop()
	return c.Conn.Close()
}
