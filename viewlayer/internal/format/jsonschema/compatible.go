package jsonschema

import (
	"fmt"
	"slices"
	"strings"

	lib "github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

// A reader's schema is compatible with a writer's if it accepts every value that the writer's
// accepts. That is undecidable in general, so a comparison reports a problem wherever it finds no
// proof. As in Confluent's registry, it is lenient in three ways: a property with a default may
// become required, the branches of oneOf may overlap, and "format" is ignored.

// part says which keywords of a reader's schema a question is about.
type part uint8

const (
	whole part = iota
	own        // all but $ref, allOf, anyOf and oneOf
	anyOf
	oneOf
)

// question asks whether a part of r accepts all values of these types that w accepts.
type question struct {
	r, w  *lib.Schema
	part  part
	types types
}

type comparison struct {
	meter
	depth int
	// answers has the problems of each question. A question that is still open counts as having none,
	// which ends the recursion of recursive schemas.
	answers map[question][]string
	proven  []question // the questions without problems, in order
}

const comparisonDepthMax = 2000

func (s *schema) Reads(writer format.Schema) []string {
	c := comparison{meter: meter{limit: stepsMax, now: s.now}, answers: map[question][]string{}}
	problems := c.reads(s.root, writer.(*schema).root)
	if c.err != nil {
		return []string{"the schemas are too complex to compare; the compatibility level NONE skips the comparison"}
	}
	return problems
}

func (c *comparison) reads(r, w *lib.Schema) []string { return c.ask(question{r, w, whole, allTypes}) }

func (c *comparison) ask(q question) []string {
	if q.types &= typesOf(q.w); q.types == 0 || q.r.Bool != nil && *q.r.Bool {
		return nil
	}
	if c.depth > comparisonDepthMax {
		c.spend(stepsMax)
	}
	if problems, known := c.answers[q]; !c.spend(1) || known {
		return problems
	}
	before := len(c.proven)
	c.answers[q], c.proven = nil, append(c.proven, q)
	c.depth++
	problems := c.answer(q)
	c.depth--
	if problems != nil { // the proofs since then may have relied on this question
		for _, later := range c.proven[before:] {
			delete(c.answers, later)
		}
		problems = slices.Clip(problems[:min(len(problems), format.ProblemsMax)])
		c.answers[q], c.proven = problems, c.proven[:before]
	}
	return problems
}

func (c *comparison) answer(q question) (problems []string) {
	switch q.part {
	case whole:
		return c.answerWhole(q)
	case own:
		problems = c.keywords(q.r, q.w, q.types)
	default:
		problems = c.answerUnion(q)
	}
	if problems == nil {
		return nil
	}
	// It is enough that the reader accepts one of the schemas that the writer's values must all
	// satisfy.
	for _, w := range conjuncts(q.w) {
		if problems = c.ask(question{q.r, w, q.part, q.types}); problems == nil {
			return nil
		}
	}
	for _, branches := range [...][]*lib.Schema{q.w.AnyOf, q.w.OneOf} {
		if len(branches) == 0 {
			continue
		}
		problems = nil
		for _, w := range branches {
			problems = append(problems, c.ask(question{q.r, w, q.part, q.types})...)
		}
		if problems == nil {
			return nil
		}
	}
	return problems
}

// conjuncts returns the schemas that apply to the same value as s does.
func conjuncts(s *lib.Schema) []*lib.Schema {
	all := slices.Clip(s.AllOf)
	if s.DynamicRef != nil {
		all = append(all, s.DynamicRef.Ref)
	}
	for _, target := range [...]*lib.Schema{s.Ref, s.RecursiveRef} {
		if target != nil {
			all = append(all, target)
		}
	}
	return all
}

func (c *comparison) answerWhole(q question) (problems []string) {
	if values, isListed := listed(q.w); isListed {
		for _, value := range values {
			if typesLike(value)&q.types != 0 && !c.accepts(q.r, value) && c.accepts(q.w, value) {
				return problem(q.r, "the reader does not accept the value %s", format.SortedJSON(value))
			}
		}
		return nil
	}
	problems = c.ask(question{q.r, q.w, own, q.types})
	for _, r := range conjuncts(q.r) {
		problems = slices.Concat(problems, c.ask(question{r, q.w, whole, q.types}))
	}
	if len(q.r.AnyOf) > 0 {
		problems = slices.Concat(problems, c.ask(question{q.r, q.w, anyOf, q.types}))
	}
	if len(q.r.OneOf) > 0 {
		problems = slices.Concat(problems, c.ask(question{q.r, q.w, oneOf, q.types}))
	}
	return problems
}

// answerUnion looks for a branch of the reader for each type, or each listed value, of the writer.
func (c *comparison) answerUnion(q question) []string {
	branches := q.r.AnyOf
	if q.part == oneOf {
		branches = q.r.OneOf
	}
	if values, isListed := listed(q.w); isListed {
		for _, value := range values {
			if c.accepts(q.w, value) && !slices.ContainsFunc(branches, func(r *lib.Schema) bool { return c.accepts(r, value) }) {
				return problem(q.r, "no branch of the reader accepts the value %s", format.SortedJSON(value))
			}
		}
		return nil
	}
	for t := nulls; t <= objects; t <<= 1 {
		reads := func(r *lib.Schema) bool { return c.ask(question{r, q.w, whole, t}) == nil }
		if q.types&t != 0 && !slices.ContainsFunc(branches, reads) {
			return problem(q.r, "no branch of the reader accepts every %v that the writer allows at %s", t, place(q.w))
		}
	}
	return nil
}

func listed(s *lib.Schema) (values []any, isListed bool) {
	if s.Const != nil {
		return []any{*s.Const}, true
	} else if s.Enum != nil {
		return s.Enum.Values, true
	}
	return nil, false
}

func (c *comparison) accepts(s *lib.Schema, value any) bool {
	if s.Bool != nil {
		return *s.Bool
	}
	c.visit(s, value, 0, 0)
	return c.err == nil && s.Validate(value) == nil
}

func place(s *lib.Schema) string {
	if at := strings.TrimPrefix(strings.TrimPrefix(s.Location, ownURL), base); at != "" {
		return at
	}
	return "#"
}

func problem(at *lib.Schema, text string, args ...any) []string {
	return []string{format.Shorten(place(at) + ": " + fmt.Sprintf(text, args...))}
}
