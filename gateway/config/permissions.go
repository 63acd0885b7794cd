package config

import (
	"fmt"

	"go.yaml.in/yaml/v4"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// parsePermissions reads a user's list of permissions. An expression that is left out matches
// nothing.
func parsePermissions(n *yaml.Node, file string) ([]Permission, error) {
	if n.Kind != yaml.SequenceNode {
		return nil, fmt.Errorf("%s: not a list", at(file, n.Line))
	}
	list := make([]Permission, len(n.Content))
	for i, e := range n.Content {
		if e.Kind != yaml.MappingNode {
			return nil, fmt.Errorf("%s: a permission is a mapping with the keys vhost, configure, write and read", at(file, e.Line))
		}
		p := &list[i]
		p.Vhost = "/"
		unset := map[string]*string{"vhost": &p.Vhost, "configure": &p.Configure, "write": &p.Write, "read": &p.Read}
		for j := 0; j+1 < len(e.Content); j += 2 {
			k, v := e.Content[j], e.Content[j+1]
			switch {
			case unset[k.Value] == nil:
				return nil, fmt.Errorf("%s: the key %q is unknown or set a second time; a permission has vhost, configure, write and read",
					at(file, k.Line), k.Value)
			case v.Kind != yaml.ScalarNode || isNull(v):
				return nil, fmt.Errorf("%s: %s needs one value in quotes", at(file, k.Line), k.Value)
			}
			*unset[k.Value] = v.Value
			delete(unset, k.Value)
		}
	}
	return list, nil
}

func checkPermissions(list []Permission) error {
	var vhosts []string
	for _, p := range list {
		vhosts = append(vhosts, p.Vhost)
		if err := access.CheckPatterns(p.Configure, p.Write, p.Read); err != nil {
			return err
		}
	}
	return checkNames(vhosts)
}

func writePermissions(w *writer, indent int, list []Permission) {
	if len(list) > 0 {
		w.line(indent, "permissions:")
	}
	for _, p := range list {
		w.line(indent+2, "- vhost: %s", scalar(p.Vhost))
		w.line(indent+4, "configure: %s", scalar(p.Configure))
		w.line(indent+4, "write: %s", scalar(p.Write))
		w.line(indent+4, "read: %s", scalar(p.Read))
	}
}
