package session

import (
	"bytes"
	"strings"
)

// The functions of this file compare single patterns. A trie matches a topic against many.

func isWildcard(level string) bool { return level == "+" || level == "#" }

// hidesFrom reports whether a name begins with '$' and a pattern with a wildcard (MQTT 5, 4.7.2).
func hidesFrom[S string | []byte](name S, pattern string) bool {
	return name[0] == '$' && isWildcard(pattern[:1])
}

// matchesTopic reports whether a pattern matches an MQTT topic.
func matchesTopic(pattern string, name []byte) bool {
	if hidesFrom(name, pattern) {
		return false
	}
	for {
		want, wantRest, wantsMore := strings.Cut(pattern, "/")
		level, rest, hasMore := bytes.Cut(name, []byte("/"))
		switch {
		case want == "#":
			return true
		case want != "+" && want != string(level):
			return false
		case !wantsMore || !hasMore:
			return wantsMore == hasMore || wantRest == "#"
		}
		pattern, name = wantRest, rest
	}
}

// overlaps reports whether any MQTT topic matches both patterns.
func overlaps(a, b string) bool {
	if hidesFrom(a, b) || hidesFrom(b, a) {
		return false
	}
	for {
		x, aRest, aMore := strings.Cut(a, "/")
		y, bRest, bMore := strings.Cut(b, "/")
		switch {
		case x == "#" || y == "#":
			return true
		case x != y && x != "+" && y != "+":
			return false
		case !aMore || !bMore:
			return aMore == bMore || aRest == "#" || bRest == "#"
		}
		a, b = aRest, bRest
	}
}

// covers reports whether the wide pattern matches every MQTT topic that the narrow one matches.
func covers(wide, narrow string) bool {
	if hidesFrom(narrow, wide) {
		return false
	}
	for {
		x, wideRest, wideMore := strings.Cut(wide, "/")
		y, narrowRest, narrowMore := strings.Cut(narrow, "/")
		switch {
		case x == "#":
			return true
		case y == "#" || x != y && x != "+":
			return false
		case !wideMore || !narrowMore:
			return wideMore == narrowMore || wideRest == "#"
		}
		wide, narrow = wideRest, narrowRest
	}
}
