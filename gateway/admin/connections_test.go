package admin

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/proxied"
)

func TestAClientOfHTTP10NoticesAResponseThatWasCutOff(t *testing.T) {
	for name, c := range map[string]struct {
		between func(http.ResponseWriter)
		isWhole bool
		proxies []netip.Prefix
	}{
		"complete":               {func(http.ResponseWriter) {}, true, nil},
		"aborted":                {func(http.ResponseWriter) { panic(http.ErrAbortHandler) }, false, nil},
		"aborted behind a proxy": {func(http.ResponseWriter) { panic(http.ErrAbortHandler) }, false, []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}},
		"timed out":              {func(w http.ResponseWriter) { http.NewResponseController(w).SetWriteDeadline(time.Unix(1, 0)) }, false, nil},
	} {
		t.Run(name, func(t *testing.T) {
			half, conns := make([]byte, 64<<10), newConnections(0)
			server := httptest.NewUnstartedServer(conns.serve(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Write(half)
				c.between(w)
				w.Write(half)
			})))
			server.Config.ConnContext = conns.open
			server.Listener = &proxied.Listener{Listener: server.Listener, Proxies: c.proxies, IsHTTP: true}
			server.Start()
			defer server.Close()
			conn, err := net.Dial("tcp", server.Listener.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			fmt.Fprint(conn, "GET /api/queues HTTP/1.0\r\n\r\n")
			var body []byte
			response, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err == nil {
				body, err = io.ReadAll(response.Body)
			}
			if (err == nil) != c.isWhole || c.isWhole && len(body) != 2*len(half) {
				t.Errorf("got %d bytes and the error %v", len(body), err)
			}
		})
	}
}
