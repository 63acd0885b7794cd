package gateway

import (
	"crypto/subtle"
	"net/http"
	"strings"

	"github.com/polylog-broker/polylog/internal/audit"
)

// hasSecret reports whether the request's bearer token is the secret. An empty secret matches no
// request.
func hasSecret(r *http.Request, secret string) bool {
	given, _ := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	return secret != "" && subtle.ConstantTimeCompare([]byte(given), []byte(secret)) == 1
}

// guarded wraps a handler so that it requires http.secret.
func (g *Gateway) guarded(serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch secret := g.opts.Config.HTTP.Secret; {
		case secret == "":
			http.Error(w, "backups are off: set http.secret and restart the broker", http.StatusForbidden)
		case !hasSecret(r, secret):
			g.trailOf(r, "http.secret").Add(audit.Event{Action: "login", Outcome: audit.Refused})
			http.Error(w, "this request requires http.secret as a bearer token", http.StatusUnauthorized)
		case !g.opened.Load():
			http.Error(w, "the broker is starting", http.StatusServiceUnavailable)
		default:
			serve(w, r)
		}
	}
}
