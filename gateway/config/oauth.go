package config

import (
	"net/url"

	"github.com/polylog-broker/polylog/protocols/stream"
)

// OAuth says which tokens are accepted as logins.
type OAuth struct {
	Issuer, Audience      string // empty: no token is accepted
	JWKSURL               string
	CA                    string // a file; empty: the system's authorities
	Keys                  string // a file, instead of JWKSURL
	NameClaim, ScopeClaim string
}

// checkOAuth refuses a setup under which a token would be checked only in part.
func (l *loader) checkOAuth() {
	c, o := l.c, &l.c.OAuth
	if o.Issuer+o.Audience+o.JWKSURL+o.Keys == "" {
		return
	}
	if o.Issuer == "" || o.Audience == "" || (o.JWKSURL == "") == (o.Keys == "") {
		l.wrong("tokens need oauth.issuer (%s), oauth.audience (%s), and either oauth.jwks_url (%s) or oauth.keys (%s)",
			c.Source("oauth.issuer"), c.Source("oauth.audience"), c.Source("oauth.jwks_url"), c.Source("oauth.keys"))
	}
	if o.JWKSURL != "" && !isTrustedURL(o.JWKSURL) {
		l.wrong("%s: oauth.jwks_url must be an https:// URL without a login, or http:// to this machine: whoever can change its answer can log in as anybody",
			c.Source("oauth.jwks_url"))
	}
}

func isTrustedURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.User != nil {
		return false
	}
	return u.Scheme == "https" || u.Scheme == "http" && stream.IsLocalHost(u.Hostname())
}
