// Package problem defines every kind of problem, with its description, remedy and manual page. The
// overview, the polylog_problems_by_kind metric, the PolylogProblem alert, the problems.accept
// setting and docs/reference/problems.md are all derived from this table.
//
// Problems are detected in gateway/server/problems.go. Start reading there.
package problem

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/internal/printable"
)

// GeneralAlert fires for every kind that has no alert of its own.
const GeneralAlert = "PolylogProblem"

type Kind struct {
	Name string
	// Says is the problem's text. {name}, {vhost} and {detail} are replaced by those Facts. Any other
	// words in braces are a plural noun, which is prefixed with the count.
	Says   string
	Step   string // the action that fixes the problem
	Manual string // the page below docs/ that explains it
	Alert  string // empty means GeneralAlert
	// Acceptable means that an operator may suppress the problem with problems.accept.
	Acceptable bool
	// IsLogged means that the problem's cause is already logged, so the problem itself is not.
	IsLogged bool
}

// Facts holds the values that one problem fills into its kind's text.
type Facts struct {
	Vhost, Name string // users' text, which is quoted and truncated
	Detail      string
	Count       int64
}

// All returns the table, in the order of the manual.
func All() []Kind { return slices.Clone(kinds) }

// Find returns the row of a kind. An unknown kind has only its name.
func Find(name string) Kind {
	if i := slices.IndexFunc(kinds, func(k Kind) bool { return k.Name == name }); i >= 0 {
		return kinds[i]
	}
	return Kind{Name: name}
}

// Acceptable returns the names that problems.accept allows.
func Acceptable() (names []string) {
	for _, k := range kinds {
		if k.Acceptable {
			names = append(names, k.Name)
		}
	}
	return names
}

var placeholder = regexp.MustCompile(`\{[a-z ]+\}`)

// textMax bounds the bytes of each fact in a sentence.
const textMax = 300

// Say returns the kind's sentence with the facts filled in.
func (k Kind) Say(f Facts) string {
	return placeholder.ReplaceAllStringFunc(k.Says, func(braced string) string {
		switch words := strings.Trim(braced, "{}"); {
		case words == "name":
			return strconv.Quote(printable.Shorten(f.Name, textMax))
		case words == "vhost":
			return strconv.Quote(printable.Shorten(f.Vhost, textMax))
		case words == "detail":
			return printable.Line(printable.Shorten(f.Detail, textMax))
		case f.Count == 1:
			return "1 " + strings.TrimSuffix(words, "s")
		default:
			return fmt.Sprintf("%d %s", f.Count, words)
		}
	})
}

// Outline returns the kind's sentence as the manual shows it, without facts.
func (k Kind) Outline() string {
	return placeholder.ReplaceAllStringFunc(k.Says, func(braced string) string {
		switch words := strings.Trim(braced, "{}"); words {
		case "name", "vhost":
			return strings.ToUpper(words)
		case "detail":
			return "…"
		default:
			return "N " + words
		}
	})
}
