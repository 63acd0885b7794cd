package authbackend

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/go-ldap/ldap/v3"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/extauth"
	"github.com/polylog-broker/polylog/internal/textfile"
)

const (
	// responseBytesMax bounds all that a server sends on a connection. It is enough for several
	// thousand groups.
	responseBytesMax = 512 << 10
	passwordFileMax  = 4 << 10
)

// withConnection calls use once, with a new connection to the first server that accepts one. A
// second call could count a wrong password twice. The context must have a deadline.
func (d *directory) withConnection(ctx context.Context, use func(*ldap.Conn) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // closes the sockets
	deadline, _ := ctx.Deadline()
	secret, err := d.bindPassword()
	if err != nil {
		return err
	}
	first := int(d.preferred.Load())
	for tried := range d.URLs {
		if _, err := d.binds.state(secret); err != nil {
			return err // omit the URL, because another server may have rejected the password
		}
		i := (first + tried) % len(d.URLs)
		var conn *ldap.Conn
		// A server that hangs must leave time for the others.
		if conn, err = d.connect(ctx, d.URLs[i], secret, time.Until(deadline)/time.Duration(len(d.URLs)-tried)); err == nil {
			err = use(conn)
			conn.Close()
		}
		if err == nil || errtype.Is[*extauth.Refusal](err) {
			return err
		}
		err = fmt.Errorf("%s: %w", d.URLs[i], err)
		d.preferred.CompareAndSwap(int64(i), int64((i+1)%len(d.URLs)))
		if conn != nil {
			break
		}
	}
	return err
}

// connect returns a connection that is ready for searches, and ends with ctx.
func (d *directory) connect(ctx context.Context, address string, secret bindSecret, limit time.Duration) (*ldap.Conn, error) {
	u, err := url.Parse(address)
	if err != nil {
		return nil, err
	}
	isTLS, port, trust := u.Scheme == "ldaps", ldap.DefaultLdapPort, d.trust.Config().Clone()
	trust.ServerName = u.Hostname()
	if isTLS {
		port = ldap.DefaultLdapsPort
	}
	dialer := net.Dialer{Deadline: time.Now().Add(limit)}
	socket, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port)))
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { socket.Close() })
	socket.SetDeadline(dialer.Deadline)
	defer socket.SetDeadline(time.Time{})

	var stream net.Conn = &boundedConn{Conn: socket}
	if isTLS {
		secured := tls.Client(stream, trust)
		if err := secured.Handshake(); err != nil {
			return nil, err
		}
		stream = secured
	}
	conn := ldap.NewConn(stream, isTLS)
	// During StartTLS the library can stop reading, and then misses that the socket is closed.
	deadline, _ := ctx.Deadline()
	conn.SetTimeout(max(time.Until(deadline), time.Millisecond))
	conn.Start()
	if d.StartTLS && !isTLS {
		err = explain("starting TLS", conn.StartTLS(trust))
	}
	if err == nil && d.BindDN != "" {
		err = d.binds.try(ctx, secret, func() error { return conn.Bind(d.BindDN, secret.password) })
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

func (d *directory) bindPassword() (secret bindSecret, _ error) {
	if d.BindDN == "" {
		return secret, nil
	}
	text, err := textfile.Read(d.BindPasswordFile, passwordFileMax)
	secret.password = strings.TrimRight(string(text), "\r\n")
	if secret.password == "" {
		return secret, fmt.Errorf("reading logins.ldap.bind_password_file: %w", cmp.Or(err, errors.New("the file is empty")))
	}
	if info, err := os.Stat(d.BindPasswordFile); err == nil {
		secret.modified = info.ModTime().UnixNano()
	}
	return secret, nil
}

// boundedConn fails once it has read responseBytesMax.
type boundedConn struct {
	net.Conn
	read int
}

func (c *boundedConn) Read(p []byte) (int, error) {
	if c.read >= responseBytesMax {
		return 0, fmt.Errorf("the response has more than %d bytes", responseBytesMax)
	}
	n, err := c.Conn.Read(p[:min(len(p), responseBytesMax-c.read)])
	c.read += n
	return n, err
}
