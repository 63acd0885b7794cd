package jsonschema

import (
	"math"
	"math/big"
	"reflect"
	"slices"

	lib "github.com/santhosh-tekuri/jsonschema/v6"
)

// shape is a schema in the form that skim.go needs. Every value that a shape accepts is valid under
// the schema. The zero shape accepts none, and represents a schema with a keyword that only the
// library supports.
type shape struct {
	types types
	// via holds, for a schema that only refers to others, the shape that applies to each type.
	via map[types]*shape

	properties map[string]property
	required   uint64 // the bits of the required properties
	others     *shape // the shape of the other properties
	items      *shape

	minItems, maxItems, minLength, maxLength int
	texts                                    map[string]bool // nil unless the strings are listed
	pattern                                  *pattern
	format                                   *lib.Format
	bounds                                   []bound
}

type property struct {
	*shape
	bit uint64 // 0 unless it is required
}

type bound struct {
	limit    float64 // rounded, which preserves the order of numbers that still differ after rounding
	isUpper  bool
	isWithin bool // the limit is exact, and a number may equal it
}

var (
	// idleKeywords are the fields of lib.Schema that do not affect validation.
	idleKeywords = []string{
		"DraftVersion", "Location", "ID", "Anchor", "Title", "Description", "Default", "Comment", "ReadOnly", "WriteOnly", "Examples", "Deprecated",
	}
	shapeKeywords = []string{
		"Bool", "Types", "Enum", "Const", "Format", "Required", "Properties", "AdditionalProperties", "MinItems", "MaxItems", "Items", "Items2020",
		"MinLength", "MaxLength", "Pattern", "Minimum", "Maximum", "ExclusiveMinimum", "ExclusiveMaximum",
	}
	schemaFields = reflect.VisibleFields(reflect.TypeFor[lib.Schema]())
)

// hasOnly checks every field, so that a keyword that the library adds later is not overlooked.
func hasOnly(s *lib.Schema, keywords ...string) bool {
	value := reflect.ValueOf(s).Elem()
	return !slices.ContainsFunc(schemaFields, func(f reflect.StructField) bool {
		return f.IsExported() && !value.Field(f.Index[0]).IsZero() && !slices.Contains(keywords, f.Name) && !slices.Contains(idleKeywords, f.Name)
	})
}

// shapes makes the shape of each schema once.
type shapes map[*lib.Schema]*shape

func (all shapes) of(s *lib.Schema) *shape {
	if known := all[s]; known != nil {
		return known
	}
	h := &shape{}
	all[s] = h
	switch {
	case hasOnly(s, shapeKeywords...):
		all.fill(h, s)
	case hasOnly(s, "Types", "Ref"):
		all.lead(h, s, []*lib.Schema{s.Ref})
	case hasOnly(s, "Types", "AllOf") && len(s.AllOf) == 1:
		all.lead(h, s, s.AllOf)
	case hasOnly(s, "Types", "AnyOf"):
		all.lead(h, s, s.AnyOf)
	case hasOnly(s, "Types", "OneOf"):
		all.lead(h, s, s.OneOf)
	}
	return h
}

// lead handles the types that only one of the branches allows, so that no value is read twice.
func (all shapes) lead(h *shape, s *lib.Schema, branches []*lib.Schema) {
	h.types, h.via = typesOf(s), map[types]*shape{}
	for t := nulls; t <= objects; t <<= 1 {
		like := t
		if t == fractions { // 1.0 is an integer too
			like = numbers
		}
		open := slices.DeleteFunc(slices.Clone(branches), func(b *lib.Schema) bool {
			return typesOf(b)&like == 0 || b.Ref != nil && typesOf(b.Ref)&like == 0
		})
		if len(open) == 1 {
			h.via[t] = all.of(open[0])
		} else {
			h.types &^= t
		}
	}
}

func (all shapes) fill(h *shape, s *lib.Schema) {
	h.types, h.format = typesOf(s), s.Format
	if s.Pattern != nil {
		if h.pattern, _ = s.Pattern.(*pattern); h.pattern == nil || h.pattern.instructions == 0 {
			h.types &^= texts
		}
	}
	if s.Format != nil && s.Format.Name == "regex" || s.Const != nil && s.Enum != nil {
		h.types = 0
	}
	if values, isListed := listed(s); isListed {
		h.texts = map[string]bool{}
		for _, value := range values {
			if text, isText := value.(string); isText {
				h.texts[text] = true
			}
		}
		h.types &= texts | nulls
		if !slices.Contains(values, nil) {
			h.types &^= nulls
		}
	}
	or := func(n *int, standard int) int {
		if n == nil {
			return standard
		}
		return *n
	}
	h.minItems, h.maxItems, h.minLength, h.maxLength = or(s.MinItems, 0), or(s.MaxItems, math.MaxInt), or(s.MinLength, 0), or(s.MaxLength, math.MaxInt)
	for i, limit := range [...]*big.Rat{s.Minimum, s.Maximum, s.ExclusiveMinimum, s.ExclusiveMaximum} {
		if limit != nil {
			near, isExact := limit.Float64()
			h.bounds = append(h.bounds, bound{near, i%2 == 1, isExact && i < 2})
		}
	}
	tuple, rest := itemsOf(s)
	if len(tuple) > 0 {
		h.types &^= arrays
	}
	h.items, h.others = all.of(rest), all.of(asSchema(s.AdditionalProperties))
	all.fillProperties(h, s)
}

func (all shapes) fillProperties(h *shape, s *lib.Schema) {
	if len(s.Required) > 64 {
		h.types &^= objects
		return
	} else if len(s.Properties)+len(s.Required) == 0 {
		return
	}
	h.properties = make(map[string]property, len(s.Properties))
	for name, schema := range s.Properties {
		h.properties[name] = property{shape: all.of(schema)}
	}
	for i, name := range s.Required {
		p, isNamed := h.properties[name]
		if !isNamed {
			p.shape = h.others
		}
		p.bit |= 1 << i
		h.properties[name], h.required = p, h.required|p.bit
	}
}
