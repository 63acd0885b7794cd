package httpserver

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestAHealthCheckOfHTTPSIsNotLogged(t *testing.T) {
	var logged strings.Builder
	s := httptest.NewUnstartedServer(http.NotFoundHandler())
	s.Config.ErrorLog = slog.NewLogLogger(withoutProbes{slog.NewTextHandler(&logged, nil)}, slog.LevelWarn)
	s.TLS = &tls.Config{}
	s.StartTLS()
	for _, sent := range []string{"", "GET / HTTP/1.0\r\n\r\n"} {
		conn, err := net.Dial("tcp", s.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		io.WriteString(conn, sent) // the log shows whether it arrived
		conn.(interface{ CloseWrite() error }).CloseWrite()
		io.Copy(io.Discard, conn) // the server logs before it closes
		conn.Close()
	}
	s.Close()
	if text := logged.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "HTTP request to an HTTPS server") {
		t.Errorf("want one line, about the client without TLS:\n%s", text)
	}
}
