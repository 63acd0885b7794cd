// Package oauth verifies the access tokens (JWT) of OAuth 2 issuers.
//
// A token must have the issuer's asymmetric signature, the configured issuer and audience, and an
// expiry. A token cannot influence where signing keys are loaded from. keys.go holds the keys,
// claims.go checks the claims, and scopes.go reads RabbitMQ's scopes. The go-jose library parses
// tokens and checks signatures.
package oauth

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

const (
	tokenMax = 64 << 10
	nameMax  = 255 - len(access.TokenPrefix)
	// headerValuesMax limits the JSON values in a token's header, which is decoded before the
	// signature is checked.
	headerValuesMax = 256
	// clockSkew is how far the issuer's clock may be ahead. Expiry has no such allowance.
	clockSkew = time.Minute
	// lifeMax keeps the expiry within the range of timers and of JSON.
	lifeMax = 100 * 365 * 24 * time.Hour
)

var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

// Verifier implements auth.Tokens. It is safe for concurrent use.
type Verifier struct {
	issuers []*issuer // the first has no NamePrefix
	roles   map[string][]string
	now     func() time.Time
}

type issuer struct {
	config.OAuthIssuer
	keys *keyring
}

// New returns a verifier for one or more issuers. It fails if a file is unusable, but not if an
// issuer is down.
func New(issuers []config.OAuthIssuer, roles map[string][]string, log *slog.Logger, now func() time.Time) (*Verifier, error) {
	v := &Verifier{roles: roles, now: now}
	for _, settings := range issuers {
		keys, err := openKeyring(settings.OAuth, log.With("issuer", settings.Issuer))
		if err != nil {
			return nil, err
		}
		v.issuers = append(v.issuers, &issuer{settings, keys})
	}
	return v, nil
}

// Refresh loads the keys that are due, and returns the pause until the next call.
func (v *Verifier) Refresh(ctx context.Context) time.Duration {
	var all sync.WaitGroup
	for _, i := range v.issuers {
		all.Go(func() { i.keys.refresh(ctx) })
	}
	all.Wait()
	return retryPause
}

// Failures returns an error for each issuer whose keys could not be loaded at the last attempt.
func (v *Verifier) Failures() (all []error) {
	for _, i := range v.issuers {
		if _, err := i.keys.current(); err != nil {
			all = append(all, fmt.Errorf("issuer %s: %w", i.Issuer, err))
		}
	}
	return all
}

// issuerOf chooses the keys for a token that is not verified yet. readClaims checks the choice.
func (v *Verifier) issuerOf(signed *jose.JSONWebSignature) *issuer {
	var claimed struct{ Iss string }
	if len(v.issuers) > 1 && json.Unmarshal(signed.UnsafePayloadWithoutVerification(), &claimed) == nil {
		for _, i := range v.issuers {
			if i.Issuer == claimed.Iss {
				return i
			}
		}
	}
	return v.issuers[0]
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
	from := v.issuerOf(signed)
	payload, err := from.keys.verify(signed)
	if err != nil {
		return "", nil, err
	}
	return v.readClaims(from, payload)
}

// countHeaderValues returns an upper bound of the JSON values in a token's header.
func countHeaderValues(token string) int {
	encoded, _, _ := strings.Cut(token, ".")
	header, _ := base64.RawURLEncoding.DecodeString(encoded) // the token parser rejects invalid base64
	return bytes.Count(header, []byte("{")) + bytes.Count(header, []byte("[")) + bytes.Count(header, []byte(","))
}
