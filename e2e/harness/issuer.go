package harness

import (
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

// AllScopes grant a token everything in all vhosts.
const AllScopes = "polylog.configure:*/* polylog.write:*/* polylog.read:*/*"

// issuerKey is made once, because that takes long.
var issuerKey = sync.OnceValue(func() jose.JSONWebKey {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		panic(err) // only for a size that is too small
	}
	return jose.JSONWebKey{Key: key, KeyID: "test", Algorithm: string(jose.RS256), Use: "sig"}
})

// Issuer is an OAuth 2 issuer on the loopback. It serves its keys at /keys, and at /token a token
// with AllScopes to any client id.
type Issuer struct {
	*httptest.Server
	Mux    *http.ServeMux // takes further routes
	IsDown atomic.Bool    // /keys answers with 503
}

// LaunchIssuer starts an issuer. Close ends it.
func LaunchIssuer() *Issuer {
	mux := http.NewServeMux()
	i := &Issuer{Server: httptest.NewUnstartedServer(mux), Mux: mux}
	mux.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) {
		if i.IsDown.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		key := issuerKey()
		json.NewEncoder(w).Encode(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{key.Public()}}) // the client is gone
	})
	mux.HandleFunc("/token", func(w http.ResponseWriter, r *http.Request) {
		client, _, _ := r.BasicAuth()
		w.Header().Set("Content-Type", "application/json")
		answer := map[string]any{"access_token": i.Token(client, AllScopes, time.Hour), "token_type": "Bearer", "expires_in": 3600}
		json.NewEncoder(w).Encode(answer) // the client is gone
	})
	i.Start()
	return i
}

// Env returns the environment of a broker that accepts the issuer's tokens.
func (i *Issuer) Env() []string {
	return []string{"POLYLOG_OAUTH_ISSUER=" + i.URL, "POLYLOG_OAUTH_AUDIENCE=polylog", "POLYLOG_OAUTH_JWKS_URL=" + i.URL + "/keys"}
}

// Token returns a token for the broker.
func (i *Issuer) Token(name, scopes string, life time.Duration) string {
	return i.TokenFor("polylog", name, scopes, life)
}

// TokenFor returns a token for any audience.
func (i *Issuer) TokenFor(audience, name, scopes string, life time.Duration) string {
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: issuerKey()}, nil)
	if err != nil {
		panic(err) // the key fits the algorithm
	}
	now := time.Now()
	token, err := jwt.Signed(signer).Claims(map[string]any{
		"iss": i.URL, "aud": audience, "sub": name, "scope": scopes, "iat": now.Unix(), "exp": now.Add(life).Unix(),
	}).Serialize()
	if err != nil {
		panic(err) // the claims are texts and numbers
	}
	return token
}
