package webui

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/url"
	"regexp"
	"strings"
)

// SingleSignOn tells the web UI how to log in at an identity provider. None of it is secret.
type SingleSignOn struct {
	Issuer     string `json:"issuer"`
	ClientID   string `json:"client_id"` // empty if single sign-on is disabled
	Scope      string `json:"scope"`
	Parameters string `json:"parameters"`
	Endpoints         // empty until they are discovered
}

// Endpoints are the provider's URLs, named as in its discovery document.
type Endpoints struct {
	Authorization string `json:"authorization_endpoint"`
	Token         string `json:"token_endpoint"`
	Revocation    string `json:"revocation_endpoint"`
	EndSession    string `json:"end_session_endpoint"`
}

func (s SingleSignOn) serve(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	if s.ClientID == "" {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(s) // fails only if the client is gone
}

// plainHost excludes the characters with which a host name could change the policy's meaning.
var plainHost = regexp.MustCompile(`^[\w.:-]+$`)

// policy returns the Content Security Policy that lets the web UI obtain and revoke tokens. Before
// the discovery it allows the issuer, because the login may have begun at another node.
func (s SingleSignOn) policy() string {
	if s.ClientID == "" {
		return policy
	}
	const directive = "connect-src 'self'"
	extended := directive
	for _, endpoint := range []string{cmp.Or(s.Token, s.Issuer), s.Revocation} {
		if u, err := url.Parse(endpoint); err == nil && plainHost.MatchString(u.Host) {
			extended += " " + u.Scheme + "://" + u.Host
		}
	}
	return strings.Replace(policy, directive, extended, 1)
}
