package jsonschema

import (
	"encoding/json"
	"strings"
	"time"

	lib "github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

const (
	// stepsMax bounds one validation. A step takes the library up to a microsecond and 100 bytes.
	stepsMax = 500_000
	// hopsMax bounds the schemas that apply one within another to the same value.
	hopsMax = 64
	// backtrackingMax bounds the time that the backtracking patterns take for one payload.
	backtrackingMax = 200 * time.Millisecond
)

// meter counts the steps that the library may take to validate a value. It follows each keyword
// that applies another schema, and assumes that no branch is skipped.
type meter struct {
	steps, limit int
	backtracked  time.Duration
	now          func() time.Time
	err          *format.MismatchError
}

func (m *meter) spend(steps int) (ok bool) {
	if m.steps += steps; m.steps > m.limit && m.err == nil {
		m.err = format.Mismatch("would take too long to check against this schema")
		m.err.IsSlow = true
	}
	return m.err == nil
}

// visit takes a *lib.Schema, and ignores the nil and the booleans that the library may use instead.
func (m *meter) visit(applied, value any, depth, hops int) {
	s, _ := applied.(*lib.Schema)
	if s == nil || !m.spend(1+(depth+hops)/8) || s.Bool != nil || typesOf(s)&typesLike(value) == 0 {
		return
	}
	switch {
	case hops > hopsMax:
		m.err = format.Mismatch("cannot be checked: the schema refers to itself infinitely")
	case s.DynamicRef != nil || s.RecursiveRef != nil:
		m.err = format.Mismatch("cannot be checked: the schema uses $dynamicRef or $recursiveRef")
	case s.Enum != nil:
		m.spend(comparisons(value, len(s.Enum.Values)))
	}
	if s.Const != nil {
		m.spend(comparisons(value, 1))
	}
	switch v := value.(type) {
	case map[string]any:
		m.object(s, v, depth, hops)
	case []any:
		m.array(s, v, depth)
	case string:
		if s.Format != nil || s.MinLength != nil || s.MaxLength != nil {
			m.spend(len(v) / 256)
		}
		m.match(s.Pattern, v)
	case json.Number:
		m.spend(weight(value))
	}
	for _, other := range [...]*lib.Schema{s.Ref, s.Not, s.If, s.Then, s.Else} {
		if other != nil {
			m.visit(other, value, depth, hops+1)
		}
	}
	for _, list := range [...][]*lib.Schema{s.AllOf, s.AnyOf, s.OneOf} {
		for i := 0; i < len(list) && m.err == nil; i++ {
			m.visit(list[i], value, depth, hops+1)
		}
	}
}

func (m *meter) object(s *lib.Schema, object map[string]any, depth, hops int) {
	m.spend((len(object) + len(s.Required) + len(s.Dependencies) + len(s.DependentRequired) + len(s.DependentSchemas)) / 8)
	for name, value := range object {
		if m.err != nil {
			return
		}
		if property := s.Properties[name]; property != nil {
			m.visit(property, value, depth+1, 0)
		} else {
			m.visit(s.AdditionalProperties, value, depth+1, 0)
			m.visit(s.UnevaluatedProperties, value, depth+1, 0)
		}
		for re, property := range s.PatternProperties {
			m.match(re, name)
			if m.err == nil && re.MatchString(name) {
				m.visit(property, value, depth+1, 0)
			}
		}
		if s.PropertyNames != nil {
			m.visit(s.PropertyNames, name, depth+1, 0)
		}
		if len(s.Dependencies)+len(s.DependentRequired)+len(s.DependentSchemas) > 0 {
			m.spend(len(requiredWith(s, name)) / 8)
			m.visit(schemaWith(s, name), object, depth, hops+1)
		}
	}
}

func (m *meter) array(s *lib.Schema, array []any, depth int) {
	m.spend(len(array) / 8)
	if s.UniqueItems {
		m.spend(weight(array) * min(len(array), 10) / 4)
	}
	tuple, rest := itemsOf(s)
	for i := 0; i < len(array) && m.err == nil; i++ {
		if i < len(tuple) {
			m.visit(tuple[i], array[i], depth+1, 0)
		} else if rest != anything {
			m.visit(rest, array[i], depth+1, 0)
		}
		m.visit(s.Contains, array[i], depth+1, 0)
		m.visit(s.UnevaluatedItems, array[i], depth+1, 0)
	}
}

// match counts a match in linear time by its worst case, and tries one that backtracks.
func (m *meter) match(re lib.Regexp, text string) {
	p, _ := re.(*pattern)
	if p == nil || !m.spend(1+len(text)*p.instructions/128) || p.instructions > 0 {
		return
	}
	began := m.now()
	_, err := p.match(text)
	if err != nil { // the machine may have stalled
		_, err = p.match(text)
	}
	if m.backtracked += min(m.now().Sub(began), backtrackingMax/4); err != nil || m.backtracked > backtrackingMax {
		m.err = format.Mismatch("takes too long to match the pattern %s", p.text)
		m.err.IsSlow = true
	}
}

// comparisons returns the steps of comparing a value with the given number of others.
func comparisons(value any, others int) int {
	if _, isString := value.(string); isString {
		return others / 64
	}
	return others * weight(value)
}

// weight returns the steps of computing with a value once.
func weight(value any) (steps int) {
	switch v := value.(type) {
	case json.Number:
		steps = len(v) / 8
		if strings.ContainsAny(string(v), "eE") {
			steps += 8 // an exponent stands for many digits
		}
	case string:
		steps = len(v) / 256
	case []any:
		for _, item := range v {
			steps += weight(item)
		}
	case map[string]any:
		for _, part := range v {
			steps += weight(part)
		}
	}
	return steps + 1
}
