package cli

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestReadyAnswersWithOneLineAndItsStatus(t *testing.T) {
	t.Parallel()
	serve := func(h http.HandlerFunc) string {
		s := httptest.NewServer(h)
		t.Cleanup(s.Close)
		return s.Listener.Addr().String()
	}
	configured := func(listen string) string {
		file := filepath.Join(t.TempDir(), "polylog.yaml")
		if err := os.WriteFile(file, []byte("http:\n  listen: '"+listen+"'\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		return "--config=" + file
	}
	ready := serve(func(http.ResponseWriter, *http.Request) {})
	starting := serve(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "no\nmajority", http.StatusServiceUnavailable)
	})
	broken := serve(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	for _, c := range []struct {
		flag string
		code int
		want string
	}{
		{"--http=" + ready, ExitOK, "ready"},
		{configured(strings.TrimPrefix(ready, "127.0.0.1")), ExitOK, "ready"},
		{"--http=" + starting, ExitFailed, "not ready: " + starting + " answers 503: no majority"},
		{"--http=" + broken, ExitFailed, "not ready: asking the node"},
		{"--http=no-port", ExitFailed, "not ready: address no-port"},
		{configured(""), ExitFailed, "not ready: http.listen is off"},
	} {
		var out strings.Builder
		code := Run(t.Context(), Env{Stdout: &out, Stderr: &out}, []string{"ready", c.flag})
		if code != c.code || !strings.HasPrefix(out.String(), c.want) || strings.Count(out.String(), "\n") != 1 {
			t.Errorf("%s: status %d and %q, want %d and %q", c.flag, code, &out, c.code, c.want)
		}
	}
}

func TestRabbitMQsHealthChecksAskTheBroker(t *testing.T) {
	var failures atomic.Int32
	var asked atomic.Value
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, _, _ := r.BasicAuth()
		asked.Store(user + r.URL.Path)
		if failures.Add(-1) >= 0 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer s.Close()
	t.Setenv("POLYLOG_HTTP_LISTEN", s.Listener.Addr().String())
	t.Setenv("RABBITMQ_DEFAULT_USER", "app")
	for _, c := range []struct {
		line     string
		failures int32
		code     int
		asks     string
	}{
		{"/usr/bin/rabbitmq-diagnostics -q -n rabbit@localhost ping", 0, ExitOK, "/readyz"},
		{"rabbitmq-diagnostics check_running --quiet --timeout 5", 1, ExitFailed, "/readyz"},
		{"rabbitmq-diagnostics check_local_alarms", 1, ExitFailed, "app/api/health/checks/local-alarms"},
		{"rabbitmq-diagnostics check_port_listener 5672", 0, ExitOK, "app/api/health/checks/port-listener/5672"},
		{"rabbitmq-diagnostics check_port_listener", 0, ExitUsage, ""},
		{"rabbitmqctl await_startup", 2, ExitOK, "/readyz"},
		{"rabbitmqctl await_startup -t 0", 9, ExitFailed, "/readyz"},
		{"rabbitmqctl add_user a b", 0, ExitUsage, ""},
		{"rabbitmqctl join_cluster rabbit@a", 0, ExitUsage, ""},
		{"rabbitmqctl", 0, ExitUsage, ""},
	} {
		failures.Store(c.failures)
		asked.Store("")
		var out strings.Builder
		words := strings.Fields(c.line)
		if code := Run(t.Context(), Env{Stdout: &out, Stderr: &out, Program: words[0]}, words[1:]); code != c.code || asked.Load() != c.asks {
			t.Errorf("%s asked %q, said %q and ended with %d; want %q and %d", c.line, asked.Load(), &out, code, c.asks, c.code)
		}
	}
}

func TestReadyWaitsOnlyForABrokerThatIsStarting(t *testing.T) {
	t.Parallel()
	for reason, want := range map[string]int{"starting: not accepting connections": ExitOK, "no majority": ExitFailed} {
		var asked atomic.Int32
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if asked.Add(1) <= 2 {
				http.Error(w, reason, http.StatusServiceUnavailable)
			}
		}))
		var out strings.Builder
		address := s.Listener.Addr().String()
		if code := Run(t.Context(), Env{Stdout: &out, Stderr: &out}, []string{"ready", "--wait=1m", "--http=" + address}); code != want {
			t.Errorf("%s: status %d and %q, want %d", reason, code, &out, want)
		}
		s.Close()
	}
	if err := askReady(t.Context(), seed.FreeAddress(t)); !isStarting(err) {
		t.Errorf("a broker that has not opened its port is not waited for: %v", err)
	}
}
