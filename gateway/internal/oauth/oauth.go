// Package oauth verifies the access tokens (JWT) of an OAuth 2 issuer.
//
// A token must have the issuer's asymmetric signature, the configured issuer and audience, and an
// expiry. A token cannot influence where signing keys are loaded from. keys.go loads the keys, and
// scopes.go reads RabbitMQ's scopes. The go-jose library parses tokens and checks signatures.
package oauth

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/go-jose/go-jose/v4"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

const (
	tokenMax = 64 << 10
	nameMax  = 255 - len(access.TokenPrefix)
	// headerValuesMax bounds what a token's header becomes. It is decoded before the signature is
	// checked.
	headerValuesMax = 256
	// clockSkew is how far the issuer's clock may be ahead. Expiry has no such allowance.
	clockSkew = time.Minute
	// lifeMax keeps the expiry within the range of timers and of JSON.
	lifeMax = 100 * 365 * 24 * time.Hour
)

var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

// Verifier implements auth.Tokens. Any goroutine may use it.
type Verifier struct {
	settings config.OAuth
	keys     *keyring
	now      func() time.Time
}

// New returns a verifier. It fails if a file is unusable, but not if the issuer is down.
func New(settings config.OAuth, log *slog.Logger, now func() time.Time) (*Verifier, error) {
	keys, err := openKeyring(settings, log)
	if err != nil {
		return nil, err
	}
	return &Verifier{settings, keys, now}, nil
}

// Refresh loads the keys if that is due, and returns the pause until the next call.
func (v *Verifier) Refresh(ctx context.Context) time.Duration {
	v.keys.refresh(ctx)
	return retryPause
}

// Failure returns why the last load of the keys has failed, or nil.
func (v *Verifier) Failure() error {
	_, err := v.keys.current()
	return err
}

// Verify returns the name in a token and what the token grants. No error quotes the token.
func (v *Verifier) Verify(token string) (name string, grants *access.Token, err error) {
	if len(token) > tokenMax {
		return "", nil, fmt.Errorf("the token has more than %d bytes", tokenMax)
	}
	if countHeaderValues(token) > headerValuesMax {
		return "", nil, fmt.Errorf("the token's header has more than %d values", headerValuesMax)
	}
	signed, err := jose.ParseSignedCompact(token, algorithms)
	if wrong, is := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); is {
		return "", nil, fmt.Errorf("the token's algorithm is %.20q; only RS, PS, ES and EdDSA signatures are accepted", wrong.Got)
	} else if err != nil {
		return "", nil, errors.New("the token is not a signed JWT")
	}
	payload, err := v.keys.verify(signed)
	if err != nil {
		return "", nil, err
	}
	return v.readClaims(payload)
}

// countHeaderValues returns an upper bound of the JSON values in a token's header.
func countHeaderValues(token string) int {
	encoded, _, _ := strings.Cut(token, ".")
	header, _ := base64.RawURLEncoding.DecodeString(encoded) // the parser refuses what is no base64
	return bytes.Count(header, []byte("{")) + bytes.Count(header, []byte("[")) + bytes.Count(header, []byte(","))
}

func (v *Verifier) readClaims(payload []byte) (string, *access.Token, error) {
	// A struct would match the names of claims without regard to case.
	var claims map[string]any
	if json.Unmarshal(payload, &claims) != nil {
		return "", nil, errors.New("the token's claims are not a JSON object")
	}
	s, now := &v.settings, v.now()
	issuer, _ := claims["iss"].(string)
	name, _ := lookUp(claims, s.NameClaim).(string)
	expires, hasExpiry := timeOf(claims["exp"], now)
	begins, hasBeginning := timeOf(claims["nbf"], now)
	var err error
	switch audiences := texts(claims["aud"]); {
	case issuer != s.Issuer:
		err = fmt.Errorf("the token's issuer is %.200q, and oauth.issuer is %q", issuer, s.Issuer)
	case !slices.Contains(audiences, s.Audience):
		err = fmt.Errorf("the token's audience is %.200q, and oauth.audience is %q", strings.Join(audiences, ", "), s.Audience)
	case !hasExpiry:
		err = errors.New("the token has no expiry (exp)")
	case !now.Before(expires):
		err = fmt.Errorf("the token expired at %s", expires.Format(time.RFC3339))
	case claims["nbf"] != nil && (!hasBeginning || begins.After(now.Add(clockSkew))):
		err = errors.New("the token is not valid yet (nbf)")
	case name == "" || len(name) > nameMax || strings.ContainsFunc(name, unicode.IsControl):
		err = fmt.Errorf("the token's claim %q (oauth.name_claim) is not a name of 1 to %d printable bytes", s.NameClaim, nameMax)
	}
	if err != nil {
		return "", nil, err
	}
	grants := readScopes(texts(lookUp(claims, s.ScopeClaim)), s.Audience+".")
	grants.Expires = expires
	return name, grants, nil
}

// timeOf reads seconds since 1970.
func timeOf(claim any, now time.Time) (time.Time, bool) {
	seconds, is := claim.(float64)
	seconds = min(max(seconds, 0), float64(now.Add(lifeMax).Unix()))
	return time.Unix(int64(seconds), 0).UTC(), is
}

// lookUp returns the claim of this name, or else the nested one that its dots lead to.
func lookUp(claims map[string]any, name string) any {
	if value, found := claims[name]; found {
		return value
	}
	outer, rest, _ := strings.Cut(name, ".")
	if inner, is := claims[outer].(map[string]any); is {
		return lookUp(inner, rest)
	}
	return nil
}

// texts returns a claim that is a string, or the strings of one that is a list.
func texts(claim any) (all []string) {
	list, isList := claim.([]any)
	if !isList {
		list = []any{claim}
	}
	for _, item := range list {
		if text, is := item.(string); is {
			all = append(all, text)
		}
	}
	return all
}
