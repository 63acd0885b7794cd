package jsonschema

import (
	"fmt"
	"regexp"
	"regexp/syntax"

	lib "github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/polylog-broker/polylog/viewlayer/internal/expression"
)

const (
	patternMax      = 4096    // bytes of one pattern
	instructionsMax = 200_000 // of all patterns of a schema
	// backtrackingSize is the size assumed for a pattern that package regexp does not support.
	backtrackingSize = 400
)

type pattern struct {
	text         string
	match        expression.Matcher
	instructions int // 0 if the pattern needs backtracking
}

func (p *pattern) String() string { return p.text }

// MatchString treats a timeout as a mismatch. The meter refuses values that are always slow.
func (p *pattern) MatchString(s string) bool {
	matches, err := p.match(s)
	if err != nil {
		matches, _ = p.match(s)
	}
	return matches
}

// patternSet compiles each pattern of a schema once.
type patternSet struct {
	known        map[string]*pattern
	instructions int
	// isClosed means that the schema is compiled. Later calls are for values with the format "regex",
	// which pass unchecked.
	isClosed bool
}

// unicodeEscape matches ECMAScript's \uXXXX, and an escaped backslash, which must stay as it is.
var unicodeEscape = regexp.MustCompile(`\\\\|\\u[0-9a-fA-F]{4}`)

func (set *patternSet) compile(text string) (lib.Regexp, error) {
	if p := set.known[text]; p != nil || set.isClosed {
		return p, nil
	}
	if len(text) > patternMax || set.instructions > instructionsMax {
		return nil, fmt.Errorf("a pattern has more than %d bytes, or the patterns together are too large", patternMax)
	}
	translated := unicodeEscape.ReplaceAllStringFunc(text, func(escape string) string {
		if escape == `\\` {
			return escape
		}
		return `\x{` + escape[2:] + `}`
	})
	p := &pattern{text: text}
	if re, err := expression.Linear(translated); err == nil {
		tree, _ := syntax.Parse(translated, syntax.Perl) // cannot fail: Linear has already translated and parsed it
		program, _ := syntax.Compile(tree.Simplify())
		p.match, p.instructions = func(s string) (bool, error) { return re.MatchString(s), nil }, len(program.Inst)
	} else if p.match, err = expression.Stored(translated); err != nil {
		return nil, err
	} else {
		set.instructions += backtrackingSize
	}
	if set.known == nil {
		set.known = map[string]*pattern{}
	}
	set.known[text], set.instructions = p, set.instructions+p.instructions+len(text)+64
	return p, nil
}
