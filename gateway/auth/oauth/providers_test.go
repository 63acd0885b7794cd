package oauth

import (
	"cmp"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/gateway/config"
)

func TestClaimsOfProvidersBecomeNamesAndScopes(t *testing.T) {
	t.Parallel()
	type settings = config.OAuth
	write := []string{"write:v/q"}
	roles := map[string][]string{"admins": write, "Shop Team": write, "broker/write": write, "k8s/shop": {"read:{kubernetes.io.namespace}/*"}}
	pods := settings{Issuer: "cluster", Audience: "broker", NameClaim: "sub", ScopeClaim: "kubernetes.io.namespace", Keys: fileOf(t, keySetOf("two"))}
	entra, groups := settings{NameClaim: "preferred_username, sub", ScopeClaim: "scp,roles"}, settings{ScopeClaim: "groups"}
	pod := func(namespace string) claims {
		return claims{"iss": "cluster", "kubernetes.io": claims{"namespace": namespace}}
	}
	device := func(id any) claims { return claims{"id": id, "vhost": "x", "scope": "broker.read:*/{vhost}/d.{id}"} }
	const writes, nothing, unfilled = "alice [{write v q }]", "alice []", "alice [{read * {vhost} d.{id}}]"
	for name, c := range map[string]struct {
		settings  settings
		claims    claims
		key, want string
	}{
		"an Entra person":          {entra, claims{"preferred_username": "ann", "scp": "openid admins"}, "one", "ann [{write v q }]"},
		"an Entra service":         {entra, claims{"roles": []string{"broker.write:v/q"}}, "one", writes},
		"an Okta group":            {groups, claims{"groups": []string{"Everyone", "Shop Team"}}, "one", writes},
		"a word of a group":        {groups, claims{"groups": "former admins"}, "one", nothing},
		"a scope as a group":       {groups, claims{"groups": "x broker.write:*/*"}, "one", nothing},
		"Cognito":                  {settings{AudienceClaim: "client_id"}, claims{"aud": nil, "client_id": "broker", "scope": "a broker/write"}, "one", writes},
		"another Cognito client":   {settings{AudienceClaim: "client_id"}, claims{"client_id": "shop"}, "one", `audience is "shop"`},
		"a prefix":                 {settings{ScopePrefix: "api://"}, claims{"scope": "api://write:v/q broker.read:*/*"}, "one", writes},
		"no prefix":                {settings{ScopePrefix: "none"}, claims{"scope": "write:v/q"}, "one", writes},
		"a pod":                    {groups, pod("shop"), "two", "k8s/alice [{read shop * }]"},
		"a pod and a staff role":   {groups, pod("admins"), "two", "k8s/alice []"},
		"another issuer's role":    {groups, claims{"groups": "k8s/shop"}, "one", nothing},
		"another issuer's name":    {groups, claims{"sub": "k8s/alice"}, "one", "name_prefix"},
		"another issuer's key":     {groups, pod("shop"), "one", `no key "one"`},
		"a variable":               {settings{}, device("a*/%{vhost}"), "one", "alice [{read * {vhost} d.a%2A%2F%25%7Bvhost%7D}]"},
		"a wildcard in a variable": {settings{}, device("a.#"), "one", unfilled},
		"a missing variable":       {settings{}, device(nil), "one", unfilled},
		"too many variables":       {settings{}, claims{"a": strings.Repeat("x", 200), "scope": "broker.read:*/" + strings.Repeat("{a}", 999)}, "one", "more than"},
	} {
		s := c.settings
		s.Issuer, s.Audience, s.Keys = "us", "broker", fileOf(t, keySetOf("one"))
		s.NameClaim, s.ScopeClaim = cmp.Or(s.NameClaim, "sub"), cmp.Or(s.ScopeClaim, "scope")
		v, err := New([]config.OAuthIssuer{{OAuth: s}, {OAuth: pods, NamePrefix: "k8s/"}}, roles, slog.New(slog.DiscardHandler), func() time.Time { return noon })
		if err != nil {
			t.Fatal(err)
		}
		user, grants, err := v.Verify(tokenOf(t, c.key, c.claims))
		if err == nil && fmt.Sprint(user, " ", grants.Scopes) != c.want || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %s %v (%v), want %s", name, user, grants, err, c.want)
		}
	}
}

func TestDiscoveryStaysOnHTTPSAndKeepsTheTokenToItsServer(t *testing.T) {
	t.Parallel()
	var document atomic.Value
	serve := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("Authorization") != "Bearer secret":
			w.WriteHeader(http.StatusUnauthorized)
		case r.URL.Path == "/.well-known/openid-configuration":
			fmt.Fprint(w, document.Load())
		default:
			fmt.Fprint(w, keySetOf("one"))
		}
	})
	own, other, plain := httptest.NewTLSServer(serve), httptest.NewTLSServer(serve), httptest.NewServer(serve)
	defer own.Close()
	defer other.Close()
	defer plain.Close()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: own.Certificate().Raw})
	f, err := newFetcher(config.OAuth{Issuer: own.URL, CA: fileOf(t, string(ca)), JWKSTokenFile: fileOf(t, "secret\r\n")})
	if err != nil {
		t.Fatal(err)
	}
	for want, fields := range map[string][2]string{
		"<nil>":              {own.URL, own.URL},
		"status 401":         {own.URL, other.URL},
		"does not use HTTPS": {own.URL, plain.URL},
		"must match exactly": {other.URL, own.URL},
		"at most":            {strings.Repeat("x", keySetMax), own.URL},
	} {
		document.Store(fmt.Sprintf(`{"issuer": %q, "jwks_uri": %q}`, fields[0], fields[1]))
		if _, err := f.fetch(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
