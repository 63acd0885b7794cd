package httpserver

import (
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestHealthAndReadinessSayWhyNot(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var failed, draining atomic.Bool
	s := Start(ln, Options{
		Metrics: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "polylog_up 1\n") }), // a test
		Health: func() error {
			if failed.Load() {
				return errors.New("the disk is gone")
			}
			return nil
		},
		Ready: func() error {
			if draining.Load() {
				return errors.New("draining")
			}
			return nil
		},
		Logger: seed.Logger(t.Logf),
	})
	get := func(path string, code int, text string) {
		t.Helper()
		r, err := http.Get("http://" + ln.Addr().String() + path)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		if err != nil || r.StatusCode != code || !strings.Contains(string(b), text) {
			t.Errorf("%s: %d %q, %v; want %d %q", path, r.StatusCode, b, err, code, text)
		}
	}
	get("/metrics", 200, "polylog_up 1")
	get("/healthz", 200, "ok\n")
	get("/readyz", 200, "ok\n")
	get("/api/overview", 404, "")
	get("/debug/pprof/", 404, "")
	draining.Store(true)
	get("/readyz", 503, "draining")
	get("/", 200, "not ready: draining")
	get("/healthz", 200, "ok\n")
	failed.Store(true)
	get("/healthz", 503, "the disk is gone")
	s.Close(t.Context())
	if _, err := net.Dial("tcp", ln.Addr().String()); err == nil {
		t.Error("after Close it still listens")
	}
}

func TestProfilesAreServedWhenAsked(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ok := func() error { return nil }
	s := Start(ln, Options{Metrics: http.NotFoundHandler(), Health: ok, Ready: ok, Pprof: true, Logger: seed.Logger(t.Logf)})
	defer s.Close(t.Context())
	r, err := http.Get("http://" + ln.Addr().String() + "/debug/pprof/goroutine?debug=1")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	if b, err := io.ReadAll(r.Body); err != nil || r.StatusCode != 200 || !strings.Contains(string(b), "goroutine profile") {
		t.Errorf("%d %q, %v", r.StatusCode, b, err)
	}
}

func TestProbesAreAnsweredWhateverOtherClientsHold(t *testing.T) {
	t.Parallel()
	for name, sends := range map[string]string{
		"silent": "", "slow to send": "GET /", "kept alive": "GET /missing HTTP/1.1\r\nHost: x\r\n\r\n",
		"slow to serve": "GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			ok := func() error { return nil }
			slow := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
			defer Start(ln, Options{Metrics: http.HandlerFunc(slow), Health: ok, Ready: ok}).Close(t.Context())
			const clients = 2 * ConnectionsMax
			closed := make(chan error, clients)
			for range clients {
				conn, err := net.Dial("tcp", ln.Addr().String())
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				conn.SetDeadline(time.Now().Add(time.Minute))
				io.WriteString(conn, sends)
				go func() {
					_, err := io.Copy(io.Discard, conn)
					closed <- err
				}()
			}
			r, err := http.Get("http://" + ln.Addr().String() + "/healthz")
			if err != nil || r.Body.Close() != nil || r.StatusCode != http.StatusOK {
				t.Fatalf("the probe gets %v, %v", r, err)
			}
			for range clients - ConnectionsMax {
				if errors.Is(<-closed, os.ErrDeadlineExceeded) {
					t.Fatalf("more than %d connections stay open", ConnectionsMax)
				}
			}
		})
	}
}

func TestProfiledCommandLineHoldsNoSecret(t *testing.T) {
	got := commandLine([]string{"polylog", "--set", "cluster.secret=hunter2", "-set=http.secret=hunter2", "--node", "n1"})
	if want := "polylog\x00--set\x00cluster.secret=(not shown)\x00-set=(not shown)\x00--node\x00n1"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
