package config

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"
)

// roles maps the values of claims to scopes.
type roles struct{ to *map[string][]string }

var roleScope = regexp.MustCompile(`^(tag:(administrator|monitoring|policymaker|management|impersonator)|(configure|write|read):[^/\s]+(/[^/\s]+){1,2})$`)

func (v roles) parse(string) error { panic("roles must be parsed as YAML") }

func (v roles) text() string {
	var entries []string
	for _, name := range slices.Sorted(maps.Keys(*v.to)) {
		var scopes []string
		for _, scope := range (*v.to)[name] {
			scopes = append(scopes, strconv.Quote(scope))
		}
		entries = append(entries, fmt.Sprintf("%q: [%s]", name, strings.Join(scopes, ", ")))
	}
	return "{" + strings.Join(entries, ", ") + "}"
}

func (v roles) write(w *writer, _ int) { w.b.WriteString(" " + v.text() + "\n") }

func (v roles) allowed() string { return `a map like {shop-team: ["tag:management", "read:shop/*"]}` }

func (v roles) check() error {
	for _, name := range slices.Sorted(maps.Keys(*v.to)) {
		for _, scope := range (*v.to)[name] {
			if !roleScope.MatchString(scope) {
				return fmt.Errorf("invalid scope %q in the role %q: expected tag:TAG with a known tag, or a permission such "+
					"as read:VHOST/NAME[/KEY]; omit the scope prefix, and write the vhost / as %%2F", scope, name)
			}
		}
	}
	return nil
}

func (v roles) parseNode(n *yaml.Node, file string) error {
	*v.to = nil
	if n.Decode(v.to) != nil {
		return fmt.Errorf("%s: each role must appear once, with a list of scopes", at(file, n.Line))
	}
	if len(*v.to) == 0 {
		*v.to = nil // as in the defaults
	}
	return nil
}
