package access

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

// A topic that an MQTT publish creates is open to all devices, and an application may later use its
// name. So a client creates one only if the operator has given it that name, by the right Create or
// by a rule that spells out the name as the first level.

// MayCreateByMQTT reports whether a permitted publish may create the topic of its first level. The
// error is an ErrUndecided.
func (p *Principal) MayCreateByMQTT(level string) (may bool, err error) {
	if p.table == nil || p.spellsOut(level) {
		return true, nil
	}
	if may = p.May(Create, TopicNamed(level)); !may && p.IsDelegated() {
		err = p.Await(func(p *Principal) { may = p.May(Create, TopicNamed(level)) })
	}
	return may, err
}

// spellsOut reports whether a rule for publishing begins with the level. A level that comes from a
// variable does not count, because a client chooses its ID.
func (p *Principal) spellsOut(level string) bool {
	s, word := p.current(), string(message.AppendSwapped(nil, []byte(level)))
	isInFile := func(rules []MQTTRule) bool {
		return slices.ContainsFunc(rules, func(r MQTTRule) bool {
			first, _, _ := strings.Cut(r.Filter, "/")
			return r.Access.rights()&Publish != 0 && first == level && !strings.Contains(first, "%")
		})
	}
	isInScope := func(scope Scope) bool {
		first, _, _ := strings.Cut(scope.Key, ".")
		return scope.Permission == "write" && matchWildcard(scope.Name, MQTTExchange) && !strings.Contains(first, "*") && unescape(first) == word
	}
	isInPattern := func(rule *TopicPermission) bool { return slices.Contains(leadingWords(rule.Write), word) }
	if slices.ContainsFunc(s.scopes, isInScope) || slices.ContainsFunc(s.topics[MQTTExchange], isInPattern) {
		return true
	}
	return s.mqtt != nil && (isInFile(s.mqtt[0].all) || isInFile(s.mqtt[1].patterns))
}

// leadingWords returns the literal words with which a regular expression's alternatives begin:
// "a" and "b" for `^(a|b)\.(c|d)`.
func leadingWords(pattern string) (words []string) {
	isWordByte := func(c byte) bool {
		return c >= utf8.RuneSelf || c == '_' || c == '-' || c == '/' || c >= '0' && c <= '9' || c|' ' >= 'a' && c|' ' <= 'z'
	}
	pattern = strings.NewReplacer(`\\`, `\\`, "(?:", "(", `\-`, "-", `\/`, "/").Replace(pattern)
	groups, atStart := []bool{true}, true // whether each open group, and the position, is at the start
	for i := 0; i < len(pattern); i++ {
		switch c := pattern[i]; {
		case c == '^':
		case c == '(':
			groups = append(groups, atStart)
		case c == '|':
			atStart = groups[len(groups)-1]
		case c == ')':
			groups, atStart = groups[:max(len(groups)-1, 1)], false
		case c == '\\':
			i, atStart = i+1, false
		case c == '[':
			i, atStart = i+max(strings.IndexByte(pattern[i:], ']'), 0), false
		case atStart && isWordByte(c):
			start := i
			for i+1 < len(pattern) && isWordByte(pattern[i+1]) {
				i++
			}
			words, atStart = append(words, pattern[start:i+1]), false
		default:
			atStart = false
		}
	}
	return words
}

// DeniesMQTTLevel reports whether an ACL denies reading the topic that an MQTT topic's first level
// names. Such an ACL also applies to the messages that are stored in message.OtherTopic instead.
func (p *Principal) DeniesMQTTLevel(name []byte) bool {
	return p.current().hasDenies && p.Denies(Read, TopicNamed(string(message.HomeOf(name))))
}
