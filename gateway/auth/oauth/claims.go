package oauth

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

func (v *Verifier) readClaims(s *issuer, payload []byte) (string, *access.Token, error) {
	// A struct would match the names of claims without regard to case.
	var claims map[string]any
	if json.Unmarshal(payload, &claims) != nil {
		return "", nil, errors.New("the token's claims are not a JSON object")
	}
	now := v.now()
	issuer, _ := claims["iss"].(string)
	name, longest := firstText(claims, s.NameClaim), nameMax-len(s.NamePrefix)
	expires, hasExpiry := timeOf(claims["exp"], now)
	begins, hasBeginning := timeOf(claims["nbf"], now)
	var err error
	switch audiences := texts(lookUp(claims, cmp.Or(s.AudienceClaim, "aud"))); {
	case issuer != s.Issuer:
		err = fmt.Errorf("the token's issuer is %.200q, but oauth.issuer is %q", issuer, s.Issuer)
	case !slices.Contains(audiences, s.Audience):
		err = fmt.Errorf("the token's audience is %.200q, but oauth.audience is %q", strings.Join(audiences, ", "), s.Audience)
	case !hasExpiry:
		err = errors.New("the token has no expiry (exp)")
	case !now.Before(expires):
		err = fmt.Errorf("the token expired at %s", expires.Format(time.RFC3339))
	case claims["nbf"] != nil && (!hasBeginning || begins.After(now.Add(clockSkew))):
		err = errors.New("the token is not valid yet (nbf)")
	case name == "" || len(name) > longest || strings.ContainsFunc(name, unicode.IsControl):
		err = fmt.Errorf("the token's claim %q (oauth.name_claim) is not a name of 1 to %d printable bytes", s.NameClaim, longest)
	case v.isOfAnother(s, name):
		err = fmt.Errorf("the token's name %q begins with the name_prefix of another issuer", name)
	}
	if err != nil {
		return "", nil, err
	}
	grants, err := readScopes(v.scopesOf(s, claims), claims)
	if err != nil {
		return "", nil, err
	}
	grants.Expires = expires
	return s.NamePrefix + name, grants, nil
}

// isOfAnother reports whether a user or role in an issuer's token could be mistaken for another
// issuer's.
func (v *Verifier) isOfAnother(from *issuer, name string) bool {
	return from.NamePrefix == "" && slices.ContainsFunc(v.issuers[1:], func(i *issuer) bool { return strings.HasPrefix(name, i.NamePrefix) })
}

// firstText returns the first non-empty string among some claims, whose names are comma-separated.
func firstText(claims map[string]any, names string) string {
	for name := range strings.SplitSeq(names, ",") {
		if text, _ := lookUp(claims, strings.TrimSpace(name)).(string); text != "" {
			return text
		}
	}
	return ""
}

// timeOf reads seconds since 1970.
func timeOf(claim any, now time.Time) (time.Time, bool) {
	seconds, is := claim.(float64)
	seconds = min(max(seconds, 0), float64(now.Add(lifeMax).Unix()))
	return time.Unix(int64(seconds), 0).UTC(), is
}

// lookUp returns the claim of this name, or else the nested claim at that dotted path.
func lookUp(claims map[string]any, name string) any {
	if value, found := claims[name]; found {
		return value
	}
	for i := range len(name) { // an outer name may contain dots too, as in kubernetes.io
		if inner, is := claims[name[:i]].(map[string]any); is && name[i] == '.' {
			return lookUp(inner, name[i+1:])
		}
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
