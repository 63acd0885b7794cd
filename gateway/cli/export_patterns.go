package cli

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// RabbitMQ compiles expressions with PCRE, in byte mode. The broker's two matchers accept more than
// PCRE does.

var (
	// patternToken matches the tokens of an expression. A whole character class is one token.
	patternToken = regexp.MustCompile(`(?s)\\Q.*?(?:\\E|$)|` + patternEscape +
		`|\[\^?\]?(?:\[:\^?\w+:\]|\\Q.*?\\E|\\.|[^\]])*\]` +
		`|\(\?#[^)]*\)|\(\?P=\w+\)|\(\?(?:P?<\w+>|'\w+'|<?[=!]|>|\(\d+\)|[a-zA-Z-]*[:)])` +
		`|(?:[*+?]|\{\d+(?:,\d*)?\})[?+]?|.`)
	classToken   = regexp.MustCompile(`(?s)\\Q.*?\\E|` + patternEscape + `|\[:\^?\w+:\]|\[\.[^\]]*\.\]|\[=[^\]]*=\]|.`)
	groupName    = regexp.MustCompile(`^\(\?(?:P?<|')(\w+)[>']$`)
	repetition   = regexp.MustCompile(`^(?:[*+?]|\{(\d+)(?:(,)(\d*))?\})`)
	posixName    = regexp.MustCompile(`(?s)^\[(?::.*:|\..*\.|=.*=)\]$`)
	backLink     = regexp.MustCompile(`^(?:\\[1-9]$|\\[kgR]|\(\?P=)`)
	emptyEscapes = []string{`^`, `$`, `\A`, `\b`, `\B`, `\G`, `\K`, `\z`, `\Z`}
)

const patternEscape = `\\[xpPkg]\{[^}]*\}|\\k<\w+>|\\k'\w+'|\\x[[:xdigit:]]{2}|\\[0-7]{3}|\\[pPc].|\\.`

// patternGroup tracks a group's length in bytes, because a lookbehind must have a fixed length.
type patternGroup struct {
	opening string
	lengths []int // lengths of the group's alternatives so far
	varies  bool
}

// refusedPart returns the token because of which RabbitMQ would reject an expression, or "".
func refusedPart(pattern string) string {
	groups := []patternGroup{{lengths: []int{0}}}
	var names []string
	before, atom := "", 0 // the last token, and the length of what a quantifier would repeat
	for _, token := range patternToken.FindAllString(pattern, -1) {
		g, added := &groups[len(groups)-1], 0
		switch count := repetition.FindStringSubmatch(token); {
		case count != nil:
			if slices.Contains(emptyEscapes, before) || isFlagSetting(before) {
				return before + token
			}
			n, _ := strconv.Atoi(count[1]) // 0 if the quantifier has no count
			g.varies, added = g.varies || count[1] == "" || count[2] != "" && count[3] != count[1], atom*(n-1)
		case backLink.MatchString(token):
			g.varies = true
		case token == "|":
			g.lengths = append(g.lengths, 0)
		case token[0] == '(' && !strings.HasSuffix(token, ")") || strings.HasPrefix(token, "(?("):
			if name := groupName.FindStringSubmatch(token); name != nil {
				if slices.Contains(names, name[1]) || len(name[1]) > 32 || name[1][0] <= '9' {
					return token
				}
				names = append(names, name[1])
			}
			groups = append(groups, patternGroup{opening: token, lengths: []int{0}})
		case token == ")" && len(groups) > 1:
			inner := *g
			groups = groups[:len(groups)-1]
			if isBehind := inner.opening == "(?<=" || inner.opening == "(?<!"; isBehind && inner.varies {
				return inner.opening + "...) without a fixed length"
			}
			g = &groups[len(groups)-1]
			if !strings.HasSuffix(inner.opening, "=") && !strings.HasSuffix(inner.opening, "!") {
				added = inner.lengths[0]
				g.varies = g.varies || inner.varies || slices.Max(inner.lengths) != slices.Min(inner.lengths)
			}
		case isRefusedAtom(token):
			return token
		case strings.HasPrefix(token, `\Q`):
			added = len(strings.TrimSuffix(token[2:], `\E`))
		case token[0] == '(' || slices.Contains(emptyEscapes, token):
		case token[0] == '[' || token[0] == '\\':
			added = 1
		default:
			added = len(token)
		}
		g.lengths[len(g.lengths)-1] += added
		before, atom = token, added
	}
	return ""
}

func isFlagSetting(token string) bool {
	return len(token) > 2 && token[0] == '(' && strings.Trim(token[2:], "imsxU-") == ")"
}

// isRefusedAtom reports whether RabbitMQ refuses a character, an escape or a class.
func isRefusedAtom(token string) bool {
	switch {
	case len(token) < 3:
		return false
	case token[0] == '[':
		return posixName.MatchString(token) || slices.ContainsFunc(classToken.FindAllString(token[1:], -1), func(member string) bool {
			return !strings.HasPrefix(member, "[:") && isRefusedAtom(member)
		})
	case strings.HasPrefix(token, `\x{`):
		_, err := strconv.ParseUint(strings.Trim(token[2:], "{}"), 16, 8)
		return err != nil
	case token[0] == '\\' && token[1] >= '4' && token[1] <= '7':
		return true
	case strings.HasPrefix(token, `\p`) || strings.HasPrefix(token, `\P`):
		name := strings.Trim(token[2:], "{^}")
		return name != "Any" && unicode.Scripts[name] == nil && (unicode.Categories[name] == nil || name == "LC")
	}
	return false
}

// hasPCREPattern reports whether RabbitMQ accepts a policy's expression. If not, it warns that the
// policy is omitted.
func (t *trimming) hasPCREPattern(what string, policy definition) bool {
	part := refusedPart(policy.text("pattern"))
	return part == "" || t.leave(what, "RabbitMQ refuses "+part+" in its pattern")
}

// trimPermission replaces an expression that RabbitMQ rejects with one that matches nothing. The
// entry stays, because a user without a topic permission may use all keys.
func (t *trimming) trimPermission(p definition) bool {
	for _, right := range []string{"configure", "write", "read"} {
		if part := refusedPart(p.text(right)); part != "" {
			p[right] = "^$"
			what := fmt.Sprintf("the right of user %q to %s in vhost %q", p.text("user"), right, p.text("vhost"))
			if p["exchange"] != nil {
				what += fmt.Sprintf(" at exchange %q", p.text("exchange"))
			}
			t.leave(what, "RabbitMQ refuses "+part+" in its pattern, so set it there again")
		}
	}
	return true
}
