package access

import (
	"encoding/hex"
	"errors"
	"regexp"
	"strings"
	"sync"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/internal/expression"
)

const patternMax = 8192

// matcher reports whether a name belongs to a set. An error means that it could not tell.
type matcher func(name string) (bool, error)

func matchAll(string) (bool, error)  { return true, nil }
func matchNone(string) (bool, error) { return false, nil }

// matchesAll reports whether an expression is one of the usual spellings of "everything".
func matchesAll(pattern string) bool { return pattern == ".*" || pattern == "^.*" }

// CompilePattern reads an unanchored expression as a permission has it. As in RabbitMQ, an empty
// one matches nothing. The function that it returns fails for a name on which the expression
// backtracks too long. It takes all that any release has stored, so a new expression needs
// CheckPatterns too. The error is an *InvalidError.
func CompilePattern(pattern string) (matches func(name string) (bool, error), err error) {
	switch {
	case pattern == "":
		return matchNone, nil
	case matchesAll(pattern):
		return matchAll, nil
	case len(pattern) > patternMax:
		return nil, CheckPatterns(pattern)
	}
	matches, err = expression.Stored(pattern)
	return matches, invalidPattern(pattern, err)
}

// CheckPatterns refuses new expressions that would not match what they match in RabbitMQ, or whose
// compiled form is too large. The error is an *InvalidError. It also matches errors.ErrUnsupported
// if RabbitMQ may accept the expression.
func CheckPatterns(patterns ...string) error {
	for _, pattern := range patterns {
		if len(pattern) > patternMax {
			return errtype.Unsupported(invalid("an expression has %d bytes, at most %d are allowed", len(pattern), patternMax))
		}
		if _, _, err := expression.PCRE(pattern); err != nil {
			return invalidPattern(pattern, err)
		}
	}
	return nil
}

func invalidPattern(pattern string, err error) error {
	if err == nil {
		return nil
	}
	refusal := invalid("%s is not a supported regular expression: %s", quote(pattern), quote(err.Error()))
	if errors.Is(err, errors.ErrUnsupported) {
		return errtype.Unsupported(refusal)
	}
	return refusal
}

// CompileFilter is regexp.Compile for an expression of a client. It bounds the compiled size.
func CompileFilter(text string) (*regexp.Regexp, error) { return expression.Linear(text) }

// compileOnUse checks an expression now, and keeps its compiled form only from its first use. Most
// users of a large table are not connected, and the collector would keep scanning them.
func compileOnUse(pattern string) (matcher, error) {
	if m, err := CompilePattern(pattern); err != nil || pattern == "" || matchesAll(pattern) {
		return m, err
	}
	compiled := sync.OnceValue(func() matcher {
		m, _ := CompilePattern(pattern) // it has compiled before
		return m
	})
	return func(name string) (bool, error) { return compiled()(name) }, nil
}

var (
	quotedOrEscape = regexp.MustCompile(`(?s)\\Q.*?(?:\\E|$)|\\.`)
	variable       = regexp.MustCompile(`\{(?:username|vhost|client_id)\}`)
)

// substitute fills in the variables of a topic permission. A value never acts as an expression.
func substitute(pattern, user, vhost, clientID string) string {
	if !strings.Contains(pattern, "{") {
		return pattern
	}
	if strings.Contains(pattern, `\Q`) {
		pattern = quotedOrEscape.ReplaceAllStringFunc(pattern, func(part string) string {
			return variable.ReplaceAllString(part, `\E$0\Q`) // the escapes of a value would be text there
		})
	}
	return strings.NewReplacer(
		"{username}", regexp.QuoteMeta(user),
		"{vhost}", regexp.QuoteMeta(vhost),
		"{client_id}", regexp.QuoteMeta(clientID),
	).Replace(pattern)
}

// matchWildcard matches the whole of a name against a part of a scope.
func matchWildcard(pattern, name string) bool {
	parts := strings.Split(pattern, "*")
	for i, part := range parts {
		part = unescape(part)
		var found bool
		switch {
		case len(parts) == 1:
			return name == part
		case i == 0:
			name, found = strings.CutPrefix(name, part)
		case i == len(parts)-1:
			found = strings.HasSuffix(name, part)
		default:
			_, name, found = strings.Cut(name, part)
		}
		if !found {
			return false
		}
	}
	return true
}

var percentEscape = regexp.MustCompile("%[0-9A-Fa-f]{2}")

// unescape undoes percent-encoding. The views may not import net/url.
func unescape(text string) string {
	if !strings.Contains(text, "%") {
		return text
	}
	return percentEscape.ReplaceAllStringFunc(text, func(escape string) string {
		plain, _ := hex.DecodeString(escape[1:])
		return string(plain)
	})
}
