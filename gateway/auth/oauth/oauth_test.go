package oauth

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

var noon = time.Unix(1_800_000_000, 0).UTC()

type claims = map[string]any

// keyOf returns the same key for the same id.
func keyOf(id string) jose.JSONWebKey {
	seed := make([]byte, ed25519.SeedSize)
	copy(seed, id)
	return jose.JSONWebKey{KeyID: id, Key: ed25519.NewKeyFromSeed(seed)}
}

func keySetOf(id string) string {
	key := keyOf(id)
	public, _ := key.Public().MarshalJSON()
	return `{"keys": [{"kty": "future"}, {"kty": "oct", "k": "c2VjcmV0"}, ` + string(public) + `]}`
}

func payload(changes claims) []byte {
	c := claims{"iss": "us", "aud": "broker", "sub": "alice", "exp": noon.Add(time.Hour).Unix()}
	maps.Copy(c, changes)
	text, _ := json.Marshal(c)
	return text
}

func sign(t testing.TB, algorithm jose.SignatureAlgorithm, key any, payload []byte) string {
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: key}, nil)
	if err != nil {
		t.Fatal(err)
	}
	signed, err := signer.Sign(payload)
	if err != nil {
		t.Fatal(err)
	}
	token, _ := signed.CompactSerialize()
	return token
}

func tokenOf(t testing.TB, id string, changes claims) string {
	return sign(t, jose.EdDSA, keyOf(id), payload(changes))
}

func open(s config.OAuth, now *time.Time) (*Verifier, error) {
	s.Issuer, s.Audience, s.NameClaim, s.ScopeClaim = "us", "broker", "sub", "realm.roles"
	return New([]config.OAuthIssuer{{OAuth: s}}, nil, slog.New(slog.DiscardHandler), func() time.Time { return *now })
}

func fileOf(t testing.TB, text string) string {
	name := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

func verifier(t testing.TB) *Verifier {
	v, err := open(config.OAuth{Keys: fileOf(t, keySetOf("one"))}, &noon)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// verifyAtOnce skips the pause between two loads.
func verifyAtOnce(v *Verifier, token string) (string, *access.Token, error) {
	for _, i := range v.issuers {
		i.keys.tried = time.Time{}
	}
	return v.Verify(token)
}

func TestScopesBecomeGrants(t *testing.T) {
	t.Parallel()
	name, got, err := verifier(t).Verify(tokenOf(t, "one", claims{"aud": []string{"other", "broker"}, "nbf": noon.Unix() + 30, "realm": claims{"roles": []any{
		"openid broker.read:%2F/a-* broker.tag:monitoring", "broker.write:*/x/k.*", 7,
		"other.read:*/*", "read:*/*", "broker.read:*", "broker.read:*/*/", "broker.read:a/b/c/d", "broker.own:*/*",
	}}}))
	want := &access.Token{Expires: noon.Add(time.Hour), Tags: []string{"monitoring"}, Scopes: []access.Scope{
		{Permission: "read", Vhost: "%2F", Name: "a-*"}, {Permission: "write", Vhost: "*", Name: "x", Key: "k.*"},
	}}
	if err != nil || name != "alice" || !reflect.DeepEqual(got, want) {
		t.Errorf("%q may %+v (%v), want %+v", name, got, err, want)
	}
}

func TestBadTokensAreRefusedWithTheirCause(t *testing.T) {
	t.Parallel()
	v, encode := verifier(t), base64.RawURLEncoding.EncodeToString
	one, forged := keyOf("one"), keyOf("two")
	forged.KeyID = "one"
	for cause, token := range map[string]string{
		`algorithm is "none"`:             encode([]byte(`{"alg":"none"}`)) + "." + encode(payload(nil)) + ".",
		`algorithm is "HS256"`:            sign(t, jose.HS256, []byte(one.Public().Key.(ed25519.PublicKey)), payload(nil)),
		"not a signed JWT":                "ey.a.b",
		"more than":                       strings.Repeat("e", tokenMax+1),
		`no key "two"`:                    tokenOf(t, "two", nil),
		"does not match the issuer's key": sign(t, jose.EdDSA, forged, payload(nil)),
		"not a JSON object":               sign(t, jose.EdDSA, one, []byte("[]")),
		`issuer is "them"`:                tokenOf(t, "one", claims{"iss": "them"}),
		`audience is "shop"`:              tokenOf(t, "one", claims{"aud": "shop"}),
		`audience is ""`:                  tokenOf(t, "one", claims{"aud": nil, "AUD": "broker"}),
		"no expiry":                       tokenOf(t, "one", claims{"exp": "never"}),
		"expired at":                      tokenOf(t, "one", claims{"exp": noon.Unix()}),
		"not valid yet":                   tokenOf(t, "one", claims{"nbf": 1e300}),
		"is not a name":                   tokenOf(t, "one", claims{"sub": "a\nb"}),
	} {
		if _, _, err := verifyAtOnce(v, token); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("got %v, want %s", err, cause)
		}
	}
}

func TestKeysAreFetchedOnDemandAndKeptOnFailure(t *testing.T) {
	t.Parallel()
	var fetches atomic.Int64
	var served atomic.Value
	issuer := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fetches.Add(1)
		if id := served.Load().(string); id != "" {
			w.Write([]byte(keySetOf(id)))
		} else {
			http.Redirect(w, r, "/again", http.StatusFound)
		}
	}))
	defer issuer.Close()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: issuer.Certificate().Raw})
	v, err := open(config.OAuth{JWKSURL: issuer.URL, CA: fileOf(t, string(ca))}, &noon)
	if err != nil {
		t.Fatal(err)
	}
	for i, step := range []struct {
		served, signer string
		accepted       bool
		fetches        int64
	}{
		{"", "one", false, 1}, // The issuer is not up yet.
		{"one", "one", true, 2},
		{"one", "one", true, 2},
		{"two", "two", true, 3},
		{"two", "one", false, 4},
		{"", "three", false, 5},
		{"", "two", true, 5},
	} {
		served.Store(step.served)
		_, _, err := verifyAtOnce(v, tokenOf(t, step.signer, nil))
		issuerIsDown := i == 0 || i == 5
		if (err == nil) != step.accepted || errors.Is(err, access.ErrUndecided) != issuerIsDown || fetches.Load() != step.fetches {
			t.Fatalf("step %d, %+v: %v after %d fetches", i, step, err, fetches.Load())
		}
	}
}

func TestARotationRefusesNobodyAndLoadsAreShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, served, loads := verifier(t), make(chan string), 0
		v.issuers[0].keys.load = func() ([]jose.JSONWebKey, error) { loads++; return parseKeySet([]byte(keySetOf(<-served))) }
		var all sync.WaitGroup
		began := time.Now()
		all.Go(func() { v.Refresh(t.Context()) })
		synctest.Wait()
		for range 20 {
			all.Go(func() {
				if _, _, err := v.Verify(tokenOf(t, "two", nil)); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		served <- "one" // this load began before the rotation
		served <- "two"
		all.Wait()
		v.Refresh(t.Context())
		if loads != 2 || time.Since(began) != loadPause {
			t.Errorf("%d loads in %v", loads, time.Since(began))
		}

		time.Sleep(keysAge)
		go func() { served <- "three" }()
		v.Refresh(t.Context())
		if _, _, err := v.Verify(tokenOf(t, "two", nil)); !errors.Is(err, access.ErrUndecided) {
			t.Errorf("a withdrawn key, while the issuer hangs: %v", err)
		}
		served <- "three"
	})
}

func TestKeyFilesAreReadOrRefused(t *testing.T) {
	t.Parallel()
	one := keyOf("one")
	der, _ := x509.MarshalPKIXPublicKey(one.Public().Key)
	public := string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
	for text, cause := range map[string]string{
		"\uFEFF" + strings.ReplaceAll(public, "\n", "\r\n"): "",
		strings.ReplaceAll(public, "PUBLIC", "PRIVATE"):     "only public keys",
		`{"keys": [{"kty": "oct", "k": "c2VjcmV0"}]}`:       "no public key",
		"<html>": "not a JSON Web Key Set",
	} {
		v, err := open(config.OAuth{Keys: fileOf(t, text)}, &noon)
		if err == nil {
			_, _, err = v.Verify(tokenOf(t, "one", nil))
		}
		if (err == nil) != (cause == "") || err != nil && !strings.Contains(err.Error(), cause) {
			t.Errorf("%q: got %v, want %q", text, err, cause)
		}
	}
}

// FuzzToken reads its input as a token, as signed claims and as a key set.
func FuzzToken(f *testing.F) {
	v := verifier(f)
	f.Add(tokenOf(f, "one", nil))
	f.Add(string(payload(claims{"exp": 1e300, "realm.roles": "broker.read:a/b/c broker.tag:x"})))
	f.Add(keySetOf("one"))
	f.Fuzz(func(t *testing.T, text string) {
		if name, _, err := verifyAtOnce(v, text); err == nil && name != "alice" {
			t.Errorf("a token that nobody signed names %q", name)
		}
		if name, grants, err := v.readClaims(v.issuers[0], []byte(text)); err == nil {
			if _, err := json.Marshal(grants); err != nil || name == "" || !grants.Expires.After(noon) {
				t.Errorf("%q may %+v (%v)", name, grants, err)
			}
		}
		if keys, err := parseKeySet([]byte(text)); err == nil && !keys[0].IsPublic() {
			t.Error("a secret key is used")
		}
	})
}
