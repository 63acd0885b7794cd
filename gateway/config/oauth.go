package config

import (
	"errors"
	"net/url"

	"github.com/polylog-broker/polylog/protocols/stream"
)

// OAuth says which tokens are accepted as logins.
type OAuth struct {
	Issuer, Audience      string // empty: no token is accepted
	JWKSURL               string
	CA                    string // path of a CA file; empty means the system's CAs
	Keys                  string // path of a key file, used instead of JWKSURL
	NameClaim, ScopeClaim string // names, separated by commas
	AudienceClaim         string // empty: aud
	ScopePrefix           string // empty: Audience and a dot; "none": no prefix
	JWKSTokenFile         string
	LocalUsers            bool // only in Config.OAuth

	// These fields describe the web UI's client at the provider, and are used only in Config.OAuth. An
	// empty ClientID disables single sign-on.
	ClientID, ClientScopes, ClientParameters string
}

// checkOAuth rejects settings with which a token would be only partly verified.
func (l *loader) checkOAuth() {
	c, o := l.c, &l.c.OAuth
	l.checkSingleSignOn()
	if o.Issuer+o.Audience+o.JWKSURL+o.Keys == "" && len(c.OAuthIssuers) == 0 {
		if len(c.Roles) > 0 && c.Logins.LDAP.GroupFilter == "" {
			c.Warnings = append(c.Warnings, "roles has no effect, because oauth.issuer is not set, and neither is logins.ldap.group_filter")
		}
		return
	}
	if err := o.check(); err != nil {
		l.wrong("oauth.issuer (%s), oauth.audience (%s), oauth.jwks_url (%s) and oauth.keys (%s): %w",
			c.Source("oauth.issuer"), c.Source("oauth.audience"), c.Source("oauth.jwks_url"), c.Source("oauth.keys"), err)
	}
	for _, other := range c.OAuthIssuers {
		if other.Issuer == o.Issuer {
			l.wrong("%s: oauth.issuers repeats oauth.issuer; list only the other issuers", c.Source("oauth.issuers"))
		}
	}
}

// reservedParameters are set by the web UI, would break its flow, or must not be public.
var reservedParameters = []string{
	"client_id", "client_secret", "scope", "state", "redirect_uri", "response_type", "response_mode", "code_challenge", "code_challenge_method",
}

func (l *loader) checkSingleSignOn() {
	c, o := l.c, &l.c.OAuth
	if o.ClientID != "" && !isTrustedURL(o.Issuer) {
		l.wrong("%s: oauth.client_id needs an oauth.issuer that is an https:// URL, to discover the login page", c.Source("oauth.client_id"))
	}
	if o.ClientID == "" && o.ClientScopes+o.ClientParameters != "" {
		c.Warnings = append(c.Warnings, "oauth.client_scopes and oauth.client_parameters have no effect, because oauth.client_id is not set")
	}
	source := c.Source("oauth.client_parameters")
	parameters, err := url.ParseQuery(o.ClientParameters)
	if err != nil {
		l.wrong("%s: oauth.client_parameters must have the form NAME=VALUE&NAME=VALUE: %w", source, err)
	}
	for _, name := range reservedParameters {
		if parameters.Has(name) {
			l.wrong("%s: oauth.client_parameters cannot set %s; remove it", source, name)
		}
	}
}

func (o *OAuth) check() error {
	switch {
	case o.JWKSURL != "" && !isTrustedURL(o.JWKSURL):
		return errors.New("jwks_url must be an https:// URL without credentials, or http:// to this " +
			"machine: anyone who can alter the response can log in as any user")
	case o.Issuer == "" || o.Audience == "":
		return errors.New("tokens need an issuer and an audience")
	case o.JWKSURL != "" && o.Keys != "":
		return errors.New("set either jwks_url or keys, not both")
	case o.JWKSURL+o.Keys == "" && !isTrustedURL(o.Issuer):
		return errors.New("tokens need jwks_url or keys, or an issuer that is an https:// URL for discovery")
	}
	return nil
}

func isTrustedURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.User != nil {
		return false
	}
	return u.Scheme == "https" || u.Scheme == "http" && stream.IsLocalHost(u.Hostname())
}
