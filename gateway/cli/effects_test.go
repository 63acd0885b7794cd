package cli

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestADryRunIsNeverSentToRabbitMQ(t *testing.T) {
	rabbit := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("RabbitMQ got %s %s", r.Method, r.URL)
		} else if strings.HasPrefix(r.URL.Path, "/api/polylog/") {
			http.NotFound(w, r)
		}
	}))
	defer rabbit.Close()
	var out strings.Builder
	args := []string{"user", "delete", "bob", "-dry-run", "-http", rabbit.Listener.Addr().String()}
	if code := Run(t.Context(), Env{Stdout: &out, Stderr: &out}, args); code != ExitFailed || !strings.Contains(out.String(), "only Polylog") {
		t.Errorf("the command said %q, and ended with %d", &out, code)
	}
}
