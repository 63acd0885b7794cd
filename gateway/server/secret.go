package server

import (
	"crypto/subtle"
	"net/http"
	"strings"
)

// hasSecret reports whether the request's bearer token is the secret. An empty secret matches no
// request.
func hasSecret(r *http.Request, secret string) bool {
	given, _ := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	return secret != "" && subtle.ConstantTimeCompare([]byte(given), []byte(secret)) == 1
}
