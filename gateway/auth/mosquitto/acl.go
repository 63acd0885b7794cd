package mosquitto

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// ParseACL reads an ACL file. The result always names anonymous clients, since an ACL file limits
// them even if it has no line for them. The warnings are about lines that are probably mistakes.
func ParseACL(file []byte) (acl access.MQTTACL, warnings []string, err error) {
	acl = access.MQTTACL{access.AnonymousName: nil}
	user, rules := access.AnonymousName, 0
	err = eachLine(file, func(number int, line string) error {
		keyword, rest := cutWord(line)
		principal := user
		switch keyword = strings.ToLower(keyword); keyword {
		case "user":
			if user = rest; acl[user] == nil {
				acl[user] = nil // a user without lines is limited too
			}
			return checkUser(user)
		case "pattern":
			principal = access.Everyone
		case "topic":
		default:
			return errors.New("a line of an ACL file begins with user, topic, pattern or #")
		}
		rule, err := parseRule(rest)
		if err != nil {
			return err
		}
		if doubt := doubtOf(keyword, rule); doubt != "" && len(warnings) < warningsMax {
			warnings = append(warnings, fmt.Sprintf("line %d: %s", number, doubt))
		}
		acl[principal], rules = append(acl[principal], rule), rules+1
		return nil
	})
	if err == nil && rules == 0 {
		err = errors.New("the file has no line that begins with topic or pattern")
	}
	if err != nil {
		return nil, nil, err
	}
	return acl, warnings, nil
}

const warningsMax = 20

// cutWord returns the first word of a text, and the rest without the spaces before it.
func cutWord(text string) (word, rest string) {
	if i := strings.IndexFunc(text, unicode.IsSpace); i >= 0 {
		return text[:i], strings.TrimSpace(text[i:])
	}
	return text, ""
}

func checkUser(name string) error {
	switch {
	case strings.HasPrefix(name, access.TokenPrefix):
		return nil
	case strings.Contains(name, " #"):
		return errors.New("a comment needs a line of its own")
	}
	return (&access.User{Name: name}).Check()
}

// parseRule parses the text after the keyword "topic" or "pattern".
func parseRule(text string) (access.MQTTRule, error) {
	word, filter := cutWord(text)
	rule := access.MQTTRule{Access: access.MQTTAccess(strings.ToLower(word)), Filter: filter}
	switch {
	case text == "":
		return rule, errors.New("the topic is missing")
	case filter == "":
		rule = access.MQTTRule{Access: access.MQTTReadWrite, Filter: word}
	case strings.Contains(filter, " #"):
		return rule, errors.New("a comment needs a line of its own")
	}
	return rule, rule.Check()
}

// doubtOf returns a warning about a valid rule, or "".
func doubtOf(keyword string, r access.MQTTRule) string {
	switch {
	case keyword == "topic" && (strings.Contains(r.Filter, "%u") || strings.Contains(r.Filter, "%c")):
		return "%u and %c are replaced only in a line that begins with pattern"
	case access.MQTTRule{Access: access.MQTTAccess(r.Filter), Filter: "#"}.Check() == nil:
		return fmt.Sprintf("%q is read as the name of a topic", r.Filter)
	case strings.HasPrefix(r.Filter, "$share/"):
		return "the rule has no effect; a shared subscription needs the right to read its topics"
	case strings.ContainsAny(r.Filter[:1], `"'`):
		return "the quotes are part of the topic"
	case strings.ContainsRune(r.Filter, '\u00a0'):
		return "the topic has a no-break space, which is not the same as a space"
	}
	return ""
}

// FormatACL writes the rules as an ACL file.
func FormatACL(acl access.MQTTACL) string {
	var b strings.Builder
	write := func(keyword, principal string) {
		for _, r := range acl[principal] {
			fmt.Fprintf(&b, "%s %s %s\n", keyword, r.Access, r.Filter)
		}
	}
	write("topic", access.AnonymousName)
	write("pattern", access.Everyone)
	for _, user := range slices.Sorted(maps.Keys(acl)) {
		if user != access.AnonymousName && user != access.Everyone {
			fmt.Fprintf(&b, "\nuser %s\n", user)
			write("topic", user)
		}
	}
	return strings.TrimPrefix(b.String(), "\n")
}
