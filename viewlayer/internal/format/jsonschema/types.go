package jsonschema

import (
	"encoding/json"
	"strings"

	lib "github.com/santhosh-tekuri/jsonschema/v6"
)

// types is a set of JSON's types. A number is an integer or a fraction.
type types uint8

const (
	nulls types = 1 << iota
	booleans
	integers
	fractions
	texts
	arrays
	objects

	numbers  = integers | fractions
	allTypes = objects<<1 - 1
)

var typeNames = [...]string{"null", "boolean", "integer", "number", "string", "array", "object"}

func (t types) String() string {
	var names []string
	for i, name := range typeNames {
		if t&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, " or ")
}

var libraryTypes = func() (table [256]types) {
	for bits := range table {
		for _, name := range lib.Types(bits).ToStrings() {
			for i := range typeNames {
				if typeNames[i] == name {
					table[bits] |= 1 << i
				}
			}
		}
		if table[bits]&fractions != 0 {
			table[bits] |= integers
		}
	}
	return table
}()

func typesOf(s *lib.Schema) types {
	switch {
	case s.Bool != nil && !*s.Bool:
		return 0
	case s.Types == nil || s.Types.IsEmpty():
		return allTypes
	}
	return libraryTypes[uint8(*s.Types)]
}

// typesLike returns the type of a value, and both types of numbers for a number.
func typesLike(value any) types {
	switch value.(type) {
	case bool:
		return booleans
	case json.Number:
		return numbers
	case string:
		return texts
	case []any:
		return arrays
	case map[string]any:
		return objects
	}
	return nulls
}

var anything, nothing = &lib.Schema{Bool: new(true)}, &lib.Schema{Bool: new(false)}

// asSchema returns the schema for a keyword that may be absent, a boolean or a schema.
func asSchema(keyword any) *lib.Schema {
	if s, _ := keyword.(*lib.Schema); s != nil {
		return s
	} else if keyword == false {
		return nothing
	}
	return anything
}

// itemsOf returns the schemas of an array's first items and of the others, in any draft.
func itemsOf(s *lib.Schema) (tuple []*lib.Schema, rest *lib.Schema) {
	if s.DraftVersion >= 2020 {
		return s.PrefixItems, asSchema(s.Items2020)
	}
	if tuple, is := s.Items.([]*lib.Schema); is {
		return tuple, asSchema(s.AdditionalItems)
	}
	return nil, asSchema(s.Items)
}

// requiredWith returns the properties that an object needs if it has the named one.
func requiredWith(s *lib.Schema, name string) []string {
	if names, is := s.Dependencies[name].([]string); is {
		return names
	}
	return s.DependentRequired[name]
}

// schemaWith returns the schema that an object must also satisfy if it has the named property.
func schemaWith(s *lib.Schema, name string) *lib.Schema {
	if dependent := s.DependentSchemas[name]; dependent != nil {
		return dependent
	}
	return asSchema(s.Dependencies[name])
}
