package http10

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/gateway/transport/proxyprotocol"
)

func TestAClientNoticesAResponseThatWasCutOff(t *testing.T) {
	// Each event happens between the two parts of a response.
	events := map[string]func(w http.ResponseWriter, closeServer func()){
		"none":    func(http.ResponseWriter, func()) {},
		"abort":   func(http.ResponseWriter, func()) { panic(http.ErrAbortHandler) },
		"timeout": func(w http.ResponseWriter, _ func()) { http.NewResponseController(w).SetWriteDeadline(time.Unix(1, 0)) },
		"close":   func(_ http.ResponseWriter, closeServer func()) { closeServer() },
	}
	for name, event := range events {
		for _, sizes := range [][2]int{{64 << 10, 64 << 10}, {64 << 10, 10}, {10, 10}} {
			for _, transport := range []string{"plain", "proxy", "tls"} {
				t.Run(fmt.Sprint(name, sizes, transport), func(t *testing.T) {
					var closeServer func()
					server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
						w.Write(make([]byte, sizes[0]))
						event(w, closeServer)
						w.Write(make([]byte, sizes[1]))
					}))
					closeServer = Guard(server.Config)
					body, err := get(t, server, transport)
					if isWhole := name == "none"; (err == nil) != isWhole || isWhole && len(body) != sizes[0]+sizes[1] {
						t.Errorf("got %d bytes and the error %v", len(body), err)
					}
				})
			}
		}
	}
}

// get starts the server, and makes one request with HTTP/1.0.
func get(t *testing.T, server *httptest.Server, transport string) ([]byte, error) {
	conn, err := net.Dial("tcp", server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	defer conn.Close()
	switch transport {
	case "tls":
		server.StartTLS()
		trust := server.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
		conn = tls.Client(conn, &tls.Config{RootCAs: trust, ServerName: "127.0.0.1"})
	case "proxy":
		server.Listener = &proxyprotocol.Listener{Listener: server.Listener, Proxies: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}, IsHTTP: true}
		fallthrough
	default:
		server.Start()
	}
	fmt.Fprint(conn, "GET /api/queues HTTP/1.0\r\n\r\n")
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(response.Body)
}
