package history

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/sim"
)

// With the step "external", an HTTP service checks the restricted user's password. Some of its
// requests fail or hang during the faults. The rules for that user's permissions stay the same.

func (d *drawer) addExternal() {
	if slices.ContainsFunc(d.script, func(s step) bool { return s.arg(2) == restricted }) && d.IntN(2) == 0 {
		d.add("external")
		d.sort()
	}
}

// startLoginService returns the settings that make the nodes use a new service.
func (w *world) startLoginService() (env []string) {
	service := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		switch luck := rand.IntN(6); {
		case r.FormValue("username") != restricted || r.FormValue("password") != restricted:
			w.mu.Lock()
			defer w.mu.Unlock()
			w.wrong("rights", "the login service has got the password of %q", r.FormValue("username"))
		case luck == 0 && w.faulty.Load():
			out.WriteHeader(http.StatusServiceUnavailable)
		case luck == 1 && w.faulty.Load():
			<-r.Context().Done()
		default:
			w.note("", "the login service admits %s", restricted)
			fmt.Fprint(out, "allow")
		}
	}))
	return []string{"POLYLOG_LOGINS_HTTP_USER=" + service.URL, "POLYLOG_LOGINS_TIMEOUT=1s", "POLYLOG_LOGINS_RECHECK=2s"}
}

func TestAnExternalUserKeepsToItsPermissionsThroughAKill(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	steps := mustParse(t, "for 9s; external; queue a; write a amqp ann; write a mqtt ann; read a amqp; 1s+6s grant a; 4s+1s kill n1")
	o := history{1, 3, steps}.run(t.Context())
	if o.rule != "" || !strings.Contains(o.log, "the login service admits") || !strings.Contains(o.log, " is confirmed") {
		t.Error(o)
	}
}
