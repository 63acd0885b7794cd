package plan

import (
	"index/suffixarray"
	"regexp"
	"regexp/syntax"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// Matching each user's patterns against each name would take minutes in a large vhost. A nameIndex
// tries only the names that contain a text which the pattern requires.

// budget bounds the time and memory that a plan spends on permissions. A unit is about one match.
type budget struct{ left int }

// budgetMax is about ten seconds of work, and a few hundred MiB.
const budgetMax = 40_000_000

// The cost of compiling a pattern, of keeping a match, and of printing a name.
const compileCost, keepCost, printCost = 200, 4, 20

func (b *budget) spend(units int) bool {
	b.left -= units
	return b.left >= 0
}

// pattern is a compiled permission pattern. An invalid one matches nothing.
type pattern struct {
	match    func(string) (bool, error)
	required []string // each match contains one of these; nil if that is unknown
	budget   *budget

	isEverything bool
}

// lookaround finds simple assertions, unknown to Go. Without them a pattern matches more.
var lookaround = regexp.MustCompile(`(^|[^\\])\(\?<?[!=][^()]*\)`)

func (b *budget) compile(text string) *pattern {
	p := &pattern{budget: b, isEverything: slices.Contains([]string{".*", "^.*", "^.*$"}, text)}
	if text == "" || b.left < 0 || !b.spend(PatternCost(text)) {
		return p
	}
	p.match, _ = access.CompilePattern(text) // an import reports the error
	if parsed, err := syntax.Parse(lookaround.ReplaceAllString(text, "${1}()"), syntax.Perl); err == nil {
		p.required = requiredTexts(parsed)
	}
	return p
}

// PatternCost estimates the memory of a compiled pattern, in units of about 8 bytes.
func PatternCost(text string) int {
	cost := compileCost + 20*len(text)
	if parsed, err := syntax.Parse(text, syntax.Perl); err == nil {
		cost = max(cost, compileCost+sizeOf(parsed))
	}
	return cost
}

func sizeOf(re *syntax.Regexp) int {
	size := 20 + len(re.Rune)
	if re.Op == syntax.OpLiteral {
		size = 20 * len(re.Rune)
	}
	for _, each := range re.Sub {
		size += sizeOf(each) * max(re.Min, re.Max, 1)
	}
	return size
}

func (p *pattern) matches(name string) bool {
	if p.match == nil || !p.budget.spend(1+len(name)/32) {
		return false
	}
	if p.isEverything {
		return true
	}
	is, err := p.match(name)
	if err != nil { // the match has timed out, and the broker would deny access too
		p.budget.spend(budgetMax / 200)
	}
	return is
}

// isBroad reports whether the pattern accepts names that it does not mention.
func (p *pattern) isBroad() bool { return p.matches("\x01") }

func requiredTexts(re *syntax.Regexp) (texts []string) {
	switch re.Op {
	case syntax.OpLiteral:
		if re.Flags&syntax.FoldCase == 0 && !slices.Contains(re.Rune, '\uFFFD') {
			return []string{string(re.Rune)}
		}
	case syntax.OpCapture, syntax.OpPlus:
		return requiredTexts(re.Sub[0])
	case syntax.OpAlternate:
		for _, each := range re.Sub {
			some := requiredTexts(each)
			if some == nil {
				return nil
			}
			texts = append(texts, some...)
		}
	case syntax.OpConcat:
		for _, each := range re.Sub {
			if some := requiredTexts(each); shortest(some) > shortest(texts) {
				texts = some
			}
		}
	}
	return texts
}

func shortest(texts []string) int {
	if texts == nil {
		return 0
	}
	return len(slices.MinFunc(texts, func(a, b string) int { return len(a) - len(b) }))
}

type nameIndex struct {
	names []string
	ends  []int // the end offset of each name in the indexed text
	text  *suffixarray.Index
}

func indexNames(names []string) *nameIndex {
	x, text := &nameIndex{names: names}, []byte(nil)
	for _, name := range names {
		text = append(text, name...)
		x.ends = append(x.ends, len(text))
	}
	x.text = suffixarray.New(text)
	return x
}

func (x *nameIndex) matching(p *pattern) (found []string) {
	if p.match == nil || p.budget.left < 0 {
		return nil
	}
	for _, name := range x.candidates(p) {
		if p.matches(name) && p.budget.spend(keepCost) {
			found = append(found, name)
		}
	}
	return found
}

func (x *nameIndex) candidates(p *pattern) (names []string) {
	var offsets []int
	for _, text := range p.required {
		offsets = append(offsets, x.text.Lookup([]byte(text), len(x.names)/4-len(offsets)+1)...)
		if len(offsets) > len(x.names)/4 { // trying all names is just as fast
			return x.names
		}
	}
	if p.required == nil {
		return x.names
	}
	slices.Sort(offsets)
	for _, at := range offsets {
		i, _ := slices.BinarySearch(x.ends, at+1)
		names = append(names, x.names[i])
	}
	return slices.Compact(names)
}
