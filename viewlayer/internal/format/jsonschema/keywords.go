package jsonschema

import (
	"maps"
	"math/big"
	"slices"

	lib "github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

// pair compares the own keywords of a reader's and a writer's schema.
type pair struct {
	*comparison
	r, w     *lib.Schema
	problems []string
	applying []*lib.Schema // see writers
}

// writers returns the writer's schema, and all that its values must also satisfy.
func (p *pair) writers() []*lib.Schema {
	if p.applying == nil {
		p.applying = p.closure(p.w, conjuncts)
	}
	return p.applying
}

func (p *pair) report(text string, args ...any) { p.add(problem(p.r, text, args...)) }

func (p *pair) add(problems []string) {
	if len(p.problems) < format.ProblemsMax {
		p.problems = append(p.problems, problems...)
	}
}

// keywords returns why r's own keywords refuse values of these types that w's own keywords accept.
func (c *comparison) keywords(r, w *lib.Schema, t types) []string {
	p := pair{comparison: c, r: r, w: w}
	for _, w := range p.writers() {
		t &= typesOf(w)
	}
	if values, isListed := listed(w); isListed && !slices.ContainsFunc(values, func(v any) bool { return !c.accepts(r, v) }) {
		return nil
	}
	if _, isListed := listed(r); isListed && !(t&^(nulls|booleans) == 0 && p.acceptsAll(t)) {
		return problem(r, "the reader accepts only the values that it lists, and the writer allows others")
	}
	if lacking := t &^ typesOf(r); lacking != 0 {
		return problem(r, "the reader does not accept the type %v", lacking)
	}
	if t&texts != 0 {
		p.counts("Length", r.MinLength, w.MinLength, r.MaxLength, w.MaxLength)
		if r.Pattern != nil && (w.Pattern == nil || r.Pattern.String() != w.Pattern.String()) {
			p.report("the writer lacks the reader's pattern %s", r.Pattern)
		}
	}
	if t&numbers != 0 {
		p.numbers()
	}
	if t&arrays != 0 {
		p.arrays()
	}
	if t&objects != 0 {
		p.objects()
	}
	p.conditions()
	return p.problems
}

// acceptsAll reports whether the reader accepts null, or true and false, as far as t has them.
func (p *pair) acceptsAll(t types) bool {
	return !slices.ContainsFunc([]any{nil, true, false}, func(v any) bool { return typesLike(v)&t != 0 && !p.accepts(p.r, v) })
}

func (p *pair) counts(keyword string, rMin, wMin, rMax, wMax *int) {
	if rMin != nil && *rMin > 0 && (wMin == nil || *wMin < *rMin) {
		p.report("the writer allows less than the reader's min%s of %d", keyword, *rMin)
	}
	if rMax != nil && (wMax == nil || *wMax > *rMax) {
		p.report("the writer allows more than the reader's max%s of %d", keyword, *rMax)
	}
}

func (p *pair) numbers() {
	r, w := p.r, p.w
	// bound checks one bound of the reader. beyond is the result of Cmp for a number outside it.
	bound := func(keyword string, limit *big.Rat, isExclusive bool, inclusive, exclusive *big.Rat, beyond int) {
		switch {
		case limit == nil:
		case exclusive != nil && exclusive.Cmp(limit) != beyond:
		case inclusive != nil && (inclusive.Cmp(limit) == -beyond || inclusive.Cmp(limit) == 0 && !isExclusive):
		default:
			near, _ := limit.Float64()
			p.report("the writer allows numbers beyond the reader's %s of %v", keyword, near)
		}
	}
	bound("minimum", r.Minimum, false, w.Minimum, w.ExclusiveMinimum, -1)
	bound("exclusiveMinimum", r.ExclusiveMinimum, true, w.Minimum, w.ExclusiveMinimum, -1)
	bound("maximum", r.Maximum, false, w.Maximum, w.ExclusiveMaximum, 1)
	bound("exclusiveMaximum", r.ExclusiveMaximum, true, w.Maximum, w.ExclusiveMaximum, 1)
	step := w.MultipleOf
	if step == nil && typesOf(w)&fractions == 0 {
		step = big.NewRat(1, 1)
	}
	if r.MultipleOf != nil && (step == nil || !new(big.Rat).Quo(step, r.MultipleOf).IsInt()) {
		p.report("the writer allows numbers that break the reader's multipleOf")
	}
}

func (p *pair) arrays() {
	r, w := p.r, p.w
	p.counts("Items", r.MinItems, w.MinItems, r.MaxItems, w.MaxItems)
	if r.UniqueItems && !w.UniqueItems {
		p.report("the reader needs unique items, and the writer does not")
	}
	item := func(s *lib.Schema, i int) *lib.Schema {
		tuple, rest := itemsOf(s)
		if i < len(tuple) {
			return tuple[i]
		}
		return rest
	}
	rTuple, _ := itemsOf(r)
	wTuple, _ := itemsOf(w)
	last := max(len(rTuple), len(wTuple)) // it stands for all further items
	for i := 0; i <= last && (w.MaxItems == nil || i < *w.MaxItems) && p.spend(1); i++ {
		part := claim{kind: ofIndex, index: i}
		if i == last {
			part.kind = ofRest
		}
		switch problems := p.reads(item(r, i), item(w, i)); {
		case problems == nil || p.readsOne(item(r, i), p.leftOver(arrays, part)):
		case item(r, i) == nothing:
			p.report("the reader allows at most %d items, but the writer allows more", i)
		default:
			p.add(problems)
		}
	}
	if r.Contains != nil {
		p.counts("Contains", r.MinContains, w.MinContains, r.MaxContains, w.MaxContains)
		if w.Contains == nil || p.reads(r.Contains, w.Contains) != nil {
			p.report("the writer allows arrays that do not satisfy the reader's 'contains' keyword")
		}
	}
	p.unevaluated("unevaluatedItems", arrays)
}

// readsOne reports whether r accepts one of the schemas that a part of the writer's values must all
// satisfy.
func (p *pair) readsOne(r *lib.Schema, writers []*lib.Schema) bool {
	return slices.ContainsFunc(writers, func(w *lib.Schema) bool { return p.reads(r, w) == nil })
}

func (p *pair) implied(keyword string, r, w *lib.Schema) {
	if r != nil && p.reads(r, asSchema(w)) != nil {
		p.report("the reader's %s is narrower than the writer's", keyword)
	}
}

// governing returns the schemas that the value of a property must satisfy.
func (p *pair) governing(s *lib.Schema, name string) (all []*lib.Schema) {
	if property := s.Properties[name]; property != nil {
		all = append(all, property)
	}
	for re, property := range s.PatternProperties {
		p.match(re, name)
		if p.err == nil && re.MatchString(name) {
			all = append(all, property)
		}
	}
	if all == nil {
		return []*lib.Schema{others(s)}
	}
	return all
}

// others returns the schema of the properties that s neither names nor matches.
func others(s *lib.Schema) *lib.Schema {
	if s.AdditionalProperties == nil && s.UnevaluatedProperties != nil && len(inPlace(s)) == 0 {
		return s.UnevaluatedProperties
	}
	return asSchema(s.AdditionalProperties)
}

func (p *pair) objects() {
	r, w := p.r, p.w
	p.spend(len(r.Properties) + len(w.Properties) + len(r.Required)*len(w.Required)/64)
	p.counts("Properties", r.MinProperties, w.MinProperties, r.MaxProperties, w.MaxProperties)
	for _, name := range r.Required {
		requires := func(w *lib.Schema) bool { return p.spend(1) && slices.Contains(w.Required, name) }
		if property := r.Properties[name]; !slices.ContainsFunc(p.writers(), requires) && p.err == nil && (property == nil || property.Default == nil) {
			p.report("the reader requires the property %q, and the writer may leave it out", name)
		}
	}
	names := slices.AppendSeq(slices.Collect(maps.Keys(r.Properties)), maps.Keys(w.Properties))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		p.property(name)
	}
	p.patterns()
	if p.reads(others(r), others(w)) != nil {
		p.report("the reader's additionalProperties is narrower than the writer's")
	}
	p.implied("propertyNames", r.PropertyNames, w.PropertyNames)
	if r.UnevaluatedProperties != others(r) {
		p.unevaluated("unevaluatedProperties", objects)
	}
	names = slices.AppendSeq(slices.Collect(maps.Keys(r.Dependencies)), maps.Keys(r.DependentRequired))
	for _, name := range slices.Sorted(slices.Values(slices.AppendSeq(names, maps.Keys(r.DependentSchemas)))) {
		needed, given := requiredWith(r, name), requiredWith(w, name)
		isLacking := func(other string) bool { return !slices.Contains(given, other) && !slices.Contains(w.Required, other) }
		if p.spend(len(needed)*(len(given)+len(w.Required))/64) && slices.ContainsFunc(needed, isLacking) || p.reads(schemaWith(r, name), schemaWith(w, name)) != nil {
			p.report("the reader has stricter requirements than the writer if the property %q is present", name)
		}
	}
}

func (p *pair) property(name string) {
	var writers []*lib.Schema
	for _, w := range p.writers() {
		if p.spend(1) {
			writers = append(writers, p.governing(w, name)...)
		}
	}
	if writers = slices.DeleteFunc(writers, func(w *lib.Schema) bool { return w == anything }); len(writers) == 0 {
		writers = append(writers, anything)
	}
	for _, r := range p.governing(p.r, name) {
		switch {
		case p.readsOne(r, writers):
		case p.readsOne(r, p.leftOver(objects, claim{kind: ofName, name: name})):
		case writers[0] == anything:
			p.report("the reader restricts the property %q, which may have any value in the writer's open object", name)
		case r == nothing:
			p.report("the reader's closed object lacks the writer's property %q", name)
		default:
			p.add(p.reads(r, writers[0]))
		}
	}
}

// patterns compares the properties that patterns match. Only equal patterns count as alike.
func (p *pair) patterns() {
	byText := func(s *lib.Schema) map[string]*lib.Schema {
		all := map[string]*lib.Schema{}
		for re, property := range s.PatternProperties {
			all[re.String()] = property
		}
		return all
	}
	readers, writers := byText(p.r), byText(p.w)
	p.spend(len(readers) + len(writers))
	for _, text := range slices.Sorted(maps.Keys(readers)) {
		if w := writers[text]; w != nil {
			p.add(p.reads(readers[text], w))
		} else if p.reads(readers[text], others(p.w)) != nil {
			p.report("the reader restricts the properties that match %s, and the writer does not", text)
		}
	}
	for _, text := range slices.Sorted(maps.Keys(writers)) {
		if readers[text] == nil && p.reads(others(p.r), writers[text]) != nil {
			p.report("the reader does not accept the writer's properties that match %s", text)
		}
	}
}

func (p *pair) conditions() {
	r, w := p.r, p.w
	if r.Not != nil && p.reads(excluded(w), r.Not) != nil {
		p.report("the reader's 'not' keyword excludes values that the writer allows")
	}
	if r.If == nil {
		return
	}
	if w.If == nil || p.reads(r.If, w.If) != nil || p.reads(w.If, r.If) != nil {
		p.report("the writer lacks the reader's condition (if)")
		return
	}
	p.implied("then", r.Then, w.Then)
	p.implied("else", r.Else, w.Else)
}

// excluded returns the schema of the values that the keyword "not" excludes.
func excluded(s *lib.Schema) *lib.Schema {
	if s.Not == nil {
		return nothing
	}
	return s.Not
}
