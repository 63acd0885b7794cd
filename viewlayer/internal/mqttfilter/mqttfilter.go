// Package mqttfilter matches a single MQTT topic filter against a topic or another filter. A
// pattern is a filter without its shared subscription prefix.
package mqttfilter

import (
	"bytes"
	"strings"
)

// IsValid reports whether a pattern is not empty, each of its wildcards is a whole level, and # is
// the last level.
func IsValid(pattern string) bool {
	for level := range strings.SplitSeq(pattern, "/") {
		if len(level) > 1 && strings.ContainsAny(level, "+#") {
			return false
		}
	}
	return pattern != "" && !strings.Contains(pattern, "#/")
}

func IsWildcard(level string) bool { return level == "+" || level == "#" }

// hidesFrom reports whether a name begins with '$' and a pattern with a wildcard (MQTT 5, 4.7.2).
func hidesFrom[S string | []byte](name S, pattern string) bool {
	return len(name) > 0 && name[0] == '$' && IsWildcard(pattern[:1])
}

func Matches(pattern string, name []byte) bool {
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

// Overlaps reports whether any MQTT topic matches both patterns.
func Overlaps(a, b string) bool {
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

// Covers reports whether the wide pattern matches every MQTT topic that the narrow one matches.
func Covers(wide, narrow string) bool {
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
