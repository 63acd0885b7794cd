package jsonschema

import (
	"regexp"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

var knownDialect = regexp.MustCompile(`^https?://json-schema\.org/(draft-0[467]/|draft/20(19-09|20-12)/)?schema#?$`)

// mend removes from a schema what the meta-schemas refuse but other registries accept. None of it
// affects validation. A schema of an unknown dialect is then read as draft 7.
func (l sourceLoader) mend(schema any) {
	list, _ := schema.([]any)
	for _, item := range list {
		l.mend(item)
	}
	object, _ := schema.(map[string]any)
	for keyword, value := range object {
		text, isText := value.(string)
		switch keyword {
		case "$schema":
			if _, err := l.Load(strings.TrimSuffix(text, "#")); err != nil && !knownDialect.MatchString(text) {
				delete(object, keyword)
			}
		case "$id", "id": // generators write each part's own pointer there
			if !isText || text == "" || strings.HasPrefix(text, "#/") {
				delete(object, keyword)
			}
		case "title", "description", "$comment", "examples", "deprecated", "readOnly", "writeOnly":
			delete(object, keyword)
		case "required", "enum", "type":
			if items, isList := value.([]any); isList && len(items) == 0 && keyword == "required" {
				delete(object, keyword)
			} else if isList {
				object[keyword] = distinct(items)
			}
		case "properties", "patternProperties", "definitions", "$defs", "dependencies", "dependentSchemas":
			parts, _ := value.(map[string]any)
			for _, part := range parts {
				l.mend(part)
			}
		case "allOf", "anyOf", "oneOf", "not", "if", "then", "else", "items", "prefixItems", "additionalItems", "unevaluatedItems",
			"contains", "additionalProperties", "unevaluatedProperties", "propertyNames":
			l.mend(value)
		}
	}
}

func distinct(values []any) []any {
	seen := map[string]bool{}
	return slices.DeleteFunc(values, func(value any) bool {
		text := format.SortedJSON(value)
		isRepeated := seen[text]
		seen[text] = true
		return isRepeated
	})
}
