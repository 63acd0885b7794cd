package admin

import (
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
)

// resettable is a connection that records whether it was reset.
type resettable struct {
	net.Conn
	hasNoLinger, isReset bool
}

func (c *resettable) SetLinger(seconds int) error { c.hasNoLinger = seconds == 0; return nil }
func (c *resettable) Close() error                { c.isReset = c.hasNoLinger; return nil }

func TestOnlyAnAbortedResponseOfHTTP10ResetsItsConnection(t *testing.T) {
	for _, c := range []struct {
		minor           int
		aborts, isReset bool
	}{{0, true, true}, {0, false, false}, {1, true, false}} {
		conns, conn := newConnections(0), &resettable{}
		r := httptest.NewRequestWithContext(conns.open(t.Context(), conn), "GET", "/api/queues", nil)
		r.ProtoMinor = c.minor
		func() {
			defer func() { _ = recover() }()
			conns.serve(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
				if c.aborts {
					panic(http.ErrAbortHandler)
				}
			}))(httptest.NewRecorder(), r)
		}()
		if conn.isReset != c.isReset {
			t.Errorf("HTTP/1.%d, aborted: %v: reset is %v", c.minor, c.aborts, conn.isReset)
		}
	}
}
