package avro

import (
	"crypto/sha256"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

// The normal form of a schema has each named type once under its full name, wherever it was
// defined, and only that name where it is used.
type normalizer struct {
	isGenerated bool
	named       namedTypes
	pending     []string       // the names that are used and not in types yet
	types       map[string]any // by full name
}

func (s *schema) digest() format.Meaning {
	named, document := readTypes(s.text, s.sources)
	of := func(isGenerated bool) [sha256.Size]byte {
		n := normalizer{isGenerated: isGenerated, named: named, types: map[string]any{}}
		root := n.use(document, "")
		for i := 0; i < len(n.pending); i++ {
			name := n.pending[i]
			n.types[name] = n.object(named[name], namespaceOf(name))
		}
		return sha256.Sum256([]byte(format.SortedJSON([]any{root, n.types})))
	}
	return format.Meaning{Whole: of(false), Generated: of(true)}
}

// use returns the normal form of a type at a place where it is used.
func (n *normalizer) use(of any, namespace string) any {
	switch of := of.(type) {
	case string:
		full, definition := n.named.find(of, namespace)
		if primitives[of] != nil || definition == nil {
			return of
		}
		if _, isKnown := n.types[full]; !isKnown {
			n.types[full], n.pending = nil, append(n.pending, full)
		}
		return full
	case []any:
		branches := make([]any, len(of))
		for i, branch := range of {
			branches[i] = n.use(branch, namespace)
		}
		return branches
	case map[string]any:
		if isDefinition(of) {
			return n.use(fullName(of, namespace), "")
		}
		object := n.object(of, namespace)
		if len(object) == 1 {
			return object["type"]
		}
		return object
	}
	return of
}

// object returns the normal form of a type that is written as an object.
func (n *normalizer) object(of map[string]any, namespace string) map[string]any {
	object, kind := attributes(of), of["type"]
	switch {
	case isDefinition(of):
		delete(object, "name")
		delete(object, "namespace")
		sortAliases(object, func(alias string) string { return qualify(alias, namespace) })
	case kind == "array":
		object["items"] = n.use(of["items"], namespace)
	case kind == "map":
		object["values"] = n.use(of["values"], namespace)
	default:
		object["type"] = n.use(kind, namespace)
	}
	if n.isGenerated && !isDefinition(of) { // Java's generator adds the first, and its parser drops the others
		for _, key := range []string{"avro.java.string", "doc", "name", "namespace", "aliases"} {
			delete(object, key)
		}
	}
	if kind == "record" || kind == "error" {
		var fields []any
		for _, field := range fieldsOf(of) {
			normal := attributes(field)
			normal["type"] = n.use(field["type"], namespace)
			sortAliases(normal, func(alias string) string { return alias })
			if order, _ := field["order"].(string); strings.EqualFold(order, "ascending") {
				delete(normal, "order")
			} else if order != "" {
				normal["order"] = strings.ToLower(order)
			}
			fields = append(fields, normal)
		}
		object["fields"] = fields
	}
	return object
}

// attributes copies a type or a field, without the attributes that have no effect.
func attributes(of map[string]any) map[string]any {
	object := maps.Clone(of)
	for key, value := range object {
		switch {
		case key == "doc" && (value == nil || value == ""), key == "scale" && whole(value) == 0:
			delete(object, key)
		case key != "type" && key != "fields" && key != "items" && key != "values":
			object[key] = normalValue(value)
		}
	}
	return object
}

func sortAliases(object map[string]any, qualified func(string) string) {
	list, _ := object["aliases"].([]any)
	var names []string
	for _, alias := range list {
		name, _ := alias.(string)
		names = append(names, qualified(name))
	}
	slices.Sort(names)
	object["aliases"] = slices.Compact(names)
}

// normalValue gives each number one spelling, so that 1, 1.0 and 1e0 are equal.
func normalValue(value any) any {
	switch v := value.(type) {
	case json.Number:
		f, err := v.Float64()
		switch {
		case err != nil || !strings.ContainsAny(string(v), ".eE"):
		case f == math.Trunc(f) && math.Abs(f) < 1<<53:
			return json.Number(strconv.FormatFloat(f, 'f', 0, 64))
		default:
			return json.Number(strconv.FormatFloat(f, 'g', -1, 64))
		}
	case []any:
		list := make([]any, len(v))
		for i, item := range v {
			list[i] = normalValue(item)
		}
		return list
	case map[string]any:
		object := make(map[string]any, len(v))
		for key, item := range v {
			object[key] = normalValue(item)
		}
		return object
	}
	return value
}
