package access

import (
	"encoding/hex"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/dlclark/regexp2"
)

const (
	// patternMax bounds the bytes of an expression.
	patternMax = 8192
	// matchTimeout bounds a match that backtracks. A match that takes longer refuses.
	matchTimeout = 50 * time.Millisecond
)

// matcher reports whether a name belongs to a set. An error means that it could not tell.
type matcher func(name string) (bool, error)

func matchAll(string) (bool, error)  { return true, nil }
func matchNone(string) (bool, error) { return false, nil }

// matchesAll reports whether an expression is one of the usual spellings of "everything".
func matchesAll(pattern string) bool { return pattern == ".*" || pattern == "^.*" }

// CompilePattern reads an unanchored expression as a permission has it. As in RabbitMQ, an empty one
// matches nothing. The function that it returns fails for a name on which the expression backtracks
// too long. The error is an *InvalidError.
func CompilePattern(pattern string) (matches func(name string) (bool, error), err error) {
	switch {
	case pattern == "":
		return matchNone, nil
	case matchesAll(pattern):
		return matchAll, nil
	case len(pattern) > patternMax:
		return nil, invalid("an expression has %d bytes, at most %d are allowed", len(pattern), patternMax)
	}
	if linear, err := regexp.Compile(pattern); err == nil {
		return func(name string) (bool, error) { return linear.MatchString(name), nil }, nil
	}
	// RabbitMQ's expressions may look ahead or refer back, which needs a backtracking matcher.
	backtracking, err := regexp2.Compile(pattern, regexp2.RE2)
	if err != nil {
		return nil, invalid("%s is no regular expression: %s", quote(pattern), quote(err.Error()))
	}
	backtracking.MatchTimeout = matchTimeout
	return backtracking.MatchString, nil
}

// compileOnUse checks an expression now, and keeps its compiled form only from its first use. Most
// users of a large table are not connected, and the collector would scan their programs all the time.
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

// substitute fills in the variables of a topic permission. A value never acts as an expression.
func substitute(pattern, user, vhost, clientID string) string {
	if !strings.Contains(pattern, "{") {
		return pattern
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
