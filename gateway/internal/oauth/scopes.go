package oauth

import (
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// readScopes reads RabbitMQ's scopes: PREFIXtag:TAG and PREFIXread:VHOST/NAME[/KEY], or write or
// configure instead of read. Other scopes are meant for other services, and grant nothing.
func readScopes(lists []string, prefix string) *access.Token {
	grants := &access.Token{}
	for scope := range strings.FieldsSeq(strings.Join(lists, " ")) {
		scope, ours := strings.CutPrefix(scope, prefix)
		kind, value, _ := strings.Cut(scope, ":")
		if !ours || value == "" {
			continue
		}
		switch kind {
		case "tag":
			grants.Tags = append(grants.Tags, value)
		case "configure", "write", "read":
			switch parts := strings.Split(value, "/"); {
			case len(parts) == 2:
				grants.Scopes = append(grants.Scopes, access.Scope{Permission: kind, Vhost: parts[0], Name: parts[1]})
			case len(parts) == 3 && parts[2] != "": // An empty Key would stand for all keys.
				grants.Scopes = append(grants.Scopes, access.Scope{Permission: kind, Vhost: parts[0], Name: parts[1], Key: parts[2]})
			}
		}
	}
	return grants
}
