package config

import (
	"net/url"
	"strings"
)

// checkOrigins refuses entries of websocket.origins that no browser would send.
func (l *loader) checkOrigins() {
	for _, origin := range l.c.WebSocket.Origins {
		if origin != "*" && !isOrigin(origin) {
			l.wrong("websocket.origins (%s): %q is not an origin; allowed: * or SCHEME://HOST[:PORT], "+
				"without a path, a wildcard or the scheme's default port", l.c.Source("websocket.origins"), origin)
		}
	}
}

func isOrigin(s string) bool {
	u, err := url.Parse(s)
	if err != nil || u.Host == "" || strings.Contains(s, "*") {
		return false
	}
	defaultPort := u.Scheme == "http" && u.Port() == "80" || u.Scheme == "https" && u.Port() == "443"
	return !defaultPort && strings.EqualFold(s, u.Scheme+"://"+u.Host)
}
