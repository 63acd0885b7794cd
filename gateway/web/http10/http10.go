// Package http10 lets clients of HTTP/1.0, such as many proxies, notice a truncated response. Such
// a response ends with its connection, so only a TCP reset can show that it was cut off.
package http10

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
)

// socket is a TCP connection, or a proxy's connection on top of one.
type socket interface {
	SetLinger(seconds int) error
	Close() error
}

type socketKey struct{}

// Guard makes a server reset the connection of each HTTP/1.0 response that it has not written
// completely. It wraps the server's Handler and ConnContext, so the caller sets those first.
//
// Call the returned function in place of the server's Close, which would end TLS cleanly in the
// middle of a response.
func Guard(s *http.Server) (closeServer func()) {
	var responding sync.Map // its keys are sockets
	next, open := s.Handler, s.ConnContext
	s.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		if open != nil {
			ctx = open(ctx, conn)
		}
		if encrypted, is := conn.(*tls.Conn); is {
			conn = encrypted.NetConn()
		}
		return context.WithValue(ctx, socketKey{}, conn)
	}
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tcp, is := r.Context().Value(socketKey{}).(socket)
		if !is || r.ProtoAtLeast(1, 1) {
			next.ServeHTTP(w, r)
			return
		}
		// The server closes the socket as soon as a write fails, so the reset must be prepared first.
		// Errors only mean that the socket is closed already.
		_ = tcp.SetLinger(0)
		responding.Store(tcp, nil)
		isComplete := false
		defer func() {
			if isComplete {
				_ = tcp.SetLinger(-1)
			} else {
				_ = tcp.Close() // before TLS can announce a clean end
			}
			responding.Delete(tcp)
		}()
		next.ServeHTTP(w, r)
		// The last kilobytes are still buffered, and the server's own flush would hide their failure.
		isComplete = http.NewResponseController(w).Flush() == nil
	})
	return func() {
		for tcp := range responding.Range {
			_ = tcp.(socket).Close()
		}
		_ = s.Close()
	}
}
