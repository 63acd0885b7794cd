package jsonschema

import (
	"maps"
	"slices"

	lib "github.com/santhosh-tekuri/jsonschema/v6"
)

// unevaluatedProperties and unevaluatedItems govern the parts of a value that no other keyword has
// evaluated, also within the schemas that apply to the same value. A reader with such a keyword is
// compatible with a writer if it evaluates each part that the writer does, or lets that part pass
// unevaluated.

// claim is a keyword that evaluates some properties or items.
type claim struct {
	kind    claimKind
	name    string // of a property, or the text of a pattern
	pattern lib.Regexp
	index   int // of an item
	schema  *lib.Schema
}

type claimKind uint8

const (
	ofName claimKind = iota
	ofPattern
	ofIndex
	ofContained
	ofRest // with it, a schema evaluates every part
)

// claimsOf returns the claims of a schema's own keywords, for objects or arrays.
func claimsOf(s *lib.Schema, of types) (all []claim) {
	if of == objects {
		for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
			all = append(all, claim{kind: ofName, name: name, schema: s.Properties[name]})
		}
		for re, property := range s.PatternProperties {
			all = append(all, claim{kind: ofPattern, name: re.String(), pattern: re, schema: property})
		}
		if s.AdditionalProperties != nil {
			all = append(all, claim{kind: ofRest, schema: asSchema(s.AdditionalProperties)})
		}
		return all
	}
	tuple, rest := itemsOf(s)
	for i, item := range tuple {
		all = append(all, claim{kind: ofIndex, index: i, schema: item})
	}
	if s.Contains != nil && s.DraftVersion >= 2020 {
		all = append(all, claim{kind: ofContained, schema: s.Contains})
	}
	if _, isSingle := s.Items.(*lib.Schema); isSingle || s.Items2020 != nil || s.Items != nil && s.AdditionalItems != nil {
		all = append(all, claim{kind: ofRest, schema: rest})
	}
	return all
}

func unevaluatedOf(s *lib.Schema, of types) *lib.Schema {
	if of == objects {
		return s.UnevaluatedProperties
	}
	return s.UnevaluatedItems
}

// allClaims is claimsOf with the schema's keyword for what is unevaluated.
func (c *comparison) allClaims(s *lib.Schema, of types) []claim {
	all := claimsOf(s, of)
	c.spend(1 + len(all))
	if u := unevaluatedOf(s, of); u != nil && !slices.ContainsFunc(all, isRest) {
		all = append(all, claim{kind: ofRest, schema: u})
	}
	return all
}

func isRest(c claim) bool { return c.kind == ofRest }

// conditionals returns the schemas that apply to the same value as s for some values only.
func conditionals(s *lib.Schema) []*lib.Schema {
	all := slices.Concat(s.AnyOf, s.OneOf, []*lib.Schema{s.If, s.Then, s.Else})
	for _, name := range dependencyNames(s) {
		all = append(all, schemaWith(s, name))
	}
	return slices.DeleteFunc(all, func(s *lib.Schema) bool { return s == nil || s.Bool != nil })
}

func dependencyNames(s *lib.Schema) []string {
	return slices.Sorted(slices.Values(slices.AppendSeq(slices.Collect(maps.Keys(s.Dependencies)), maps.Keys(s.DependentSchemas))))
}

func inPlace(s *lib.Schema) []*lib.Schema { return append(conjuncts(s), conditionals(s)...) }

// closure returns s and all schemas that it leads to, each once.
func (c *comparison) closure(s *lib.Schema, next func(*lib.Schema) []*lib.Schema) []*lib.Schema {
	all, seen := []*lib.Schema{s}, map[*lib.Schema]bool{s: true}
	for i := 0; i < len(all); i++ {
		for _, other := range next(all[i]) {
			if c.spend(1) && !seen[other] {
				all, seen[other] = append(all, other), true
			}
		}
	}
	return all
}

// takes reports whether a reader's claim evaluates all the parts that a writer's does.
func (c *comparison) takes(r, w claim) bool {
	switch {
	case r.kind == ofRest:
		return true
	case r.kind == ofPattern && w.kind == ofName:
		c.match(r.pattern, w.name)
		return c.err == nil && r.pattern.MatchString(w.name)
	case r.kind == ofContained:
		return w.kind == ofContained && c.reads(r.schema, w.schema) == nil
	}
	return r.kind == w.kind && r.name == w.name && r.index == w.index
}

// evaluation describes what a reader certainly evaluates of the values being compared.
type evaluation struct {
	*comparison
	of          types
	unevaluated *lib.Schema   // the reader's keyword
	readers     []*lib.Schema // the reader's schemas that these values satisfy
	claims      []claim       // the claims of readers
}

// with returns a copy of e that is narrowed to the values that also pass r, a subschema of the
// reader.
func (e evaluation) with(r *lib.Schema) evaluation {
	if r == nil {
		return e
	}
	e.readers, e.claims = slices.Clip(e.readers), slices.Clip(e.claims)
	e.spend((len(e.readers) + len(e.claims)) / 8)
	for _, s := range e.closure(r, conjuncts) {
		if len(e.readers) == 0 { // the keyword being compared is not a claim
			e.claims = claimsOf(s, e.of)
		} else if s != e.readers[0] {
			e.claims = append(e.claims, e.allClaims(s, e.of)...)
		}
		e.readers = append(e.readers, s)
	}
	return e
}

func (e evaluation) passes(w claim) bool {
	return e.spend(1+len(e.claims)/64) && (slices.ContainsFunc(e.claims, func(r claim) bool { return e.takes(r, w) }) || e.reads(e.unevaluated, w.schema) == nil)
}

// covers reports whether the reader passes every part that the writer's schema evaluates.
func (e evaluation) covers(w *lib.Schema, hops int) bool {
	if w == nil {
		return true
	} else if hops > hopsMax {
		return e.spend(stepsMax)
	}
	for _, s := range e.closure(w, conjuncts) {
		if slices.ContainsFunc(e.allClaims(s, e.of), func(c claim) bool { return !e.passes(c) }) || !e.coversConditionals(s, hops+1) {
			return false
		}
	}
	return true
}

// coversConditionals finds for each conditional part of w a reader's that applies as often.
func (e evaluation) coversConditionals(w *lib.Schema, hops int) bool {
	covered := func(part *lib.Schema, counterparts func(r *lib.Schema) []*lib.Schema) bool {
		if e.covers(part, hops) {
			return true
		}
		for _, r := range e.readers {
			for _, other := range counterparts(r) {
				if other != nil && e.err == nil && e.with(other).covers(part, hops) {
					return true
				}
			}
		}
		return false
	}
	for _, branch := range slices.Concat(w.AnyOf, w.OneOf, []*lib.Schema{w.If}) {
		if !covered(branch, func(r *lib.Schema) []*lib.Schema {
			return slices.DeleteFunc(slices.Concat(r.AnyOf, r.OneOf, []*lib.Schema{r.If}), func(b *lib.Schema) bool { return b == nil || e.reads(b, branch) != nil })
		}) {
			return false
		}
	}
	for _, name := range dependencyNames(w) {
		if !covered(schemaWith(w, name), func(r *lib.Schema) []*lib.Schema { return []*lib.Schema{schemaWith(r, name)} }) {
			return false
		}
	}
	underSameIf := func(part func(*lib.Schema) *lib.Schema) bool {
		return covered(part(w), func(r *lib.Schema) []*lib.Schema {
			if r.If == nil || e.reads(r.If, w.If) != nil || e.reads(w.If, r.If) != nil {
				return nil
			}
			return []*lib.Schema{part(r)}
		})
	}
	return w.If == nil || underSameIf(func(s *lib.Schema) *lib.Schema { return s.Then }) && underSameIf(func(s *lib.Schema) *lib.Schema { return s.Else })
}

// unevaluated compares the reader's keyword for objects or arrays.
func (p *pair) unevaluated(keyword string, of types) {
	u := unevaluatedOf(p.r, of)
	if u == nil {
		return
	}
	e := evaluation{comparison: p.comparison, of: of, unevaluated: u}.with(p.r)
	isClosed := slices.ContainsFunc(p.writers(), func(w *lib.Schema) bool { return slices.ContainsFunc(p.allClaims(w, of), isRest) })
	if !e.passes(claim{kind: ofRest, schema: anything}) && !(isClosed && e.covers(p.w, 0)) {
		p.report("the reader's %s refuses what the writer allows", keyword)
	}
}

// leftOver returns the writer's schemas for what is unevaluated, if they surely govern a part.
func (p *pair) leftOver(of types, part claim) (all []*lib.Schema) {
	for _, w := range p.writers() {
		mayEvaluate := func(s *lib.Schema) bool {
			claims := p.allClaims(s, of)
			if s == w {
				claims = claimsOf(s, of)
			}
			return slices.ContainsFunc(claims, func(c claim) bool {
				return c.kind == ofContained || p.takes(c, part) || part.kind == ofRest && c.index >= part.index // the items from that index on
			})
		}
		if u := unevaluatedOf(w, of); u != nil && !slices.ContainsFunc(p.closure(w, inPlace), mayEvaluate) {
			all = append(all, u)
		}
	}
	return all
}
