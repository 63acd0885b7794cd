package oauth

import (
	"cmp"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// scopeBytesMax bounds a token's scopes after roles and variables are resolved. Sessions and links
// store them.
const scopeBytesMax = 2 * tokenMax

// scopesOf returns the scopes of a token and of its roles, without their prefix. Scopes with
// another prefix are meant for other services.
func (v *Verifier) scopesOf(from *issuer, claims map[string]any) (scopes []string) {
	prefix := cmp.Or(from.ScopePrefix, from.Audience+".")
	if prefix == "none" {
		prefix = ""
	}
	seen := map[string]bool{}
	addRole := func(name string) {
		if role := v.roles[from.NamePrefix+name]; role != nil && !seen[name] && !v.isOfAnother(from, name) {
			scopes, seen[name] = append(scopes, role...), true
		}
	}
	for claim := range strings.SplitSeq(from.ScopeClaim, ",") {
		claim = strings.TrimSpace(claim)
		// Many providers let users create groups, which they could name like a scope. If no roles are
		// configured, such names are the only reason to list the claim, so they count.
		hasOnlyRoles := len(v.roles) > 0 && strings.HasSuffix(claim, "groups")
		for _, value := range texts(lookUp(claims, claim)) {
			addRole(value)
			for word := range strings.FieldsSeq(value) {
				if claim == "scope" || claim == "scp" { // the group "former admins" is not the role "admins"
					addRole(word)
				}
				if scope, ours := strings.CutPrefix(word, prefix); ours && !hasOnlyRoles {
					scopes = append(scopes, scope)
				}
			}
		}
	}
	return scopes
}

// readScopes reads RabbitMQ's scopes: tag:TAG and read:VHOST/NAME[/KEY], or write or configure
// instead of read. Other scopes grant nothing.
func readScopes(scopes []string, claims map[string]any) (*access.Token, error) {
	grants, size := &access.Token{}, 0
	for _, scope := range scopes {
		switch kind, value, _ := strings.Cut(scope, ":"); {
		case kind == "tag" && value != "":
			grants.Tags = append(grants.Tags, value)
		case kind == "configure" || kind == "write" || kind == "read":
			mqttKey := fillVariables(value[strings.LastIndexByte(value, '/')+1:], claims, true)
			value = fillVariables(value, claims, false)
			if size += len(value); size > scopeBytesMax {
				return nil, fmt.Errorf("the scopes of the token and its roles have more than %d bytes", scopeBytesMax)
			}
			switch parts := strings.Split(value, "/"); {
			case len(parts) == 2:
				grants.Scopes = append(grants.Scopes, access.Scope{Permission: kind, Vhost: parts[0], Name: parts[1]})
			case len(parts) == 3 && parts[2] != "": // An empty Key would mean all keys.
				if mqttKey != parts[2] {
					size += len(mqttKey)
					if grants.MQTTKeys == nil {
						grants.MQTTKeys = map[int]string{}
					}
					grants.MQTTKeys[len(grants.Scopes)] = mqttKey
				}
				grants.Scopes = append(grants.Scopes, access.Scope{Permission: kind, Vhost: parts[0], Name: parts[1], Key: parts[2]})
			}
		}
	}
	return grants, nil
}

var (
	variable     = regexp.MustCompile(`\{[^{}/]{1,100}\}`)
	wildcardWord = regexp.MustCompile(`(^|\.)[*#](\.|$)`)
	// nameVariables lists the variables that must fill exactly one level of an MQTT topic. Another
	// claim may hold several levels on purpose.
	nameVariables = []string{"{username}", "{sub}", "{client_id}", "{preferred_username}", "{user_name}", "{email}", "{upn}"}
)

// fillVariables replaces each {CLAIM} with the claim's value as literal text. A variable stays as
// it is if the value is missing, or would be a wildcard in a binding key. Dropping the scope
// instead would lift its limit on keys. Package access fills in {vhost}.
func fillVariables(scope string, claims map[string]any, forMQTT bool) string {
	return variable.ReplaceAllStringFunc(scope, func(name string) string {
		value, _ := lookUp(claims, name[1:len(name)-1]).(string)
		if forMQTT && slices.Contains(nameVariables, name) {
			value = access.MQTTLevel(value)
		}
		if name == "{vhost}" || value == "" || len(value) > nameMax || wildcardWord.MatchString(value) {
			return name
		}
		return url.PathEscape(value)
	})
}
