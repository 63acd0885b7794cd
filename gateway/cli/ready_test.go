package cli

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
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
