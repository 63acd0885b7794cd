package definitions

import (
	"fmt"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

// warningsSection names the entries of an export that an import cannot use, because an earlier
// release has stored their expressions. The export keeps them: without a topic permission, its user
// could do more. An import ignores the list.
const warningsSection = "polylog_warnings"

func exportWarnings(c *api.Call) []object {
	var policies []policy.Policy
	for _, p := range c.Visible() {
		policies = append(policies, c.Policies().List(p.Vhost(), false)...)
		policies = append(policies, c.Policies().List(p.Vhost(), true)...)
	}
	if c.Vhost != "" {
		return refusedEntries(nil, nil, policies)
	}
	return refusedEntries(c.Table.Permissions("", ""), c.Table.TopicPermissions("", ""), policies)
}

func refusedEntries(permissions []access.Permission, keys []access.TopicPermission, policies []policy.Policy) (all []object) {
	note := func(err error, kind, name, vhost string) {
		if err != nil {
			what := fmt.Sprintf("an import cannot use the expression until you rewrite the %s %q in vhost %q: %v", kind, name, vhost, err)
			all = append(all, object{"what": what})
		}
	}
	for _, p := range permissions {
		note(p.Check(), "permission of", p.User, p.Vhost)
	}
	for _, p := range keys {
		note(p.Check(), "topic permission of", p.User, p.Vhost)
	}
	for _, p := range policies {
		note(access.CheckPatterns(p.Pattern), p.Title(), p.Name, p.Vhost)
	}
	return all
}
