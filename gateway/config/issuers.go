package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// OAuthIssuer is an entry of oauth.issuers.
type OAuthIssuer struct {
	OAuth
	NamePrefix string // prefix of the issuer's users and roles
}

// issuers is the list of the token issuers besides oauth.issuer.
type issuers struct{ to *[]OAuthIssuer }

func (o *OAuthIssuer) fields() map[string]*string {
	return map[string]*string{
		"issuer": &o.Issuer, "audience": &o.Audience, "name_prefix": &o.NamePrefix,
		"jwks_url": &o.JWKSURL, "jwks_token_file": &o.JWKSTokenFile, "ca": &o.CA, "keys": &o.Keys,
		"name_claim": &o.NameClaim, "scope_claim": &o.ScopeClaim, "audience_claim": &o.AudienceClaim, "scope_prefix": &o.ScopePrefix,
	}
}

func (v issuers) parse(string) error { panic("issuers must be parsed as YAML") }

func (v issuers) text() string {
	var entries []string
	for _, o := range *v.to {
		var pairs []string
		for name, value := range o.fields() {
			if *value != "" {
				pairs = append(pairs, fmt.Sprintf("%s: %q", name, *value))
			}
		}
		slices.Sort(pairs)
		entries = append(entries, "{"+strings.Join(pairs, ", ")+"}")
	}
	return "[" + strings.Join(entries, ", ") + "]"
}

func (v issuers) write(w *writer, _ int) { w.b.WriteString(" " + v.text() + "\n") }

func (v issuers) allowed() string {
	return `a list of entries like {issuer: "https://other.example", audience: polylog, name_prefix: "other/"}`
}

func (v issuers) check() error {
	for i, o := range *v.to {
		err := o.check()
		if o.NamePrefix == "" {
			err = errors.New("name_prefix is needed, so that two issuers cannot name the same user")
		}
		for j, other := range *v.to {
			if err == nil && i != j && (o.Issuer == other.Issuer || strings.HasPrefix(other.NamePrefix, o.NamePrefix)) {
				err = fmt.Errorf("its issuer or name_prefix overlaps with that of entry %d", j+1)
			}
		}
		if err != nil {
			return fmt.Errorf("entry %d: %w", i+1, err)
		}
	}
	return nil
}

func (v issuers) parseNode(n *yaml.Node, file string) error {
	var entries []map[string]string
	if n.Decode(&entries) != nil {
		return fmt.Errorf("%s: not a list of entries whose keys have one value each", at(file, n.Line))
	}
	*v.to = nil
	for _, entry := range entries {
		o := OAuthIssuer{OAuth: Default().OAuth}
		fields := o.fields()
		for name, value := range entry {
			if fields[name] == nil {
				return fmt.Errorf("%s: unknown key %q of an issuer%s", at(file, n.Line), name, hint(name, slices.Sorted(maps.Keys(fields))))
			}
			*fields[name] = value
		}
		*v.to = append(*v.to, o)
	}
	return nil
}
