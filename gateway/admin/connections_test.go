package admin

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestAClientOfHTTP10NoticesAResponseThatWasCutOff(t *testing.T) {
	for name, c := range map[string]struct {
		between func(http.ResponseWriter)
		isWhole bool
	}{
		"complete":  {func(http.ResponseWriter) {}, true},
		"aborted":   {func(http.ResponseWriter) { panic(http.ErrAbortHandler) }, false},
		"timed out": {func(w http.ResponseWriter) { http.NewResponseController(w).SetWriteDeadline(time.Unix(1, 0)) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			half, conns := make([]byte, 64<<10), newConnections(0)
			server := httptest.NewUnstartedServer(conns.serve(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Write(half)
				c.between(w)
				w.Write(half)
			})))
			server.Config.ConnContext = conns.open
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
