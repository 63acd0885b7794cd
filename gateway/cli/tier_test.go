package cli

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
)

func TestAnInterruptEndsOnlyTheJobThatTheCommandHasBegun(t *testing.T) {
	for name, c := range map[string]struct {
		during string // the method of the request that the interrupt meets
		status int
		want   []string
	}{
		"refused":   {http.MethodPost, http.StatusConflict, nil},
		"beginning": {http.MethodPost, http.StatusOK, []string{"id=mine"}},
		"running":   {http.MethodGet, http.StatusOK, []string{"id=mine"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			var deleted []string
			node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch r.Method {
				case c.during:
					interrupt()
				case http.MethodDelete:
					deleted = append(deleted, r.URL.RawQuery)
				}
				w.WriteHeader(c.status)
				io.WriteString(w, `{"id":"mine"}`)
			}))
			code, _, stderr := output(func(env Env) int {
				return Run(ctx, env, []string{"tier", "check", "-http", node.Listener.Addr().String()})
			})
			node.Close()
			if code != ExitFailed || !strings.Contains(stderr, "interrupted") || !slices.Equal(deleted, c.want) {
				t.Errorf("the command deletes %q, and ends with %d and %q", deleted, code, stderr)
			}
		})
	}
}
