package cli

import (
	"cmp"
	"errors"
	"strings"
)

func isMQTTEnd(text string) bool {
	return strings.HasPrefix(text, "mqtt:") || strings.HasPrefix(text, "mqtts:")
}

// bridgeOf returns the definition of a bridge between mqtt:FILTER and mqtt[s]://HOST/FILTER.
func bridgeOf(from, to, version string, isBoth bool) (map[string]any, error) {
	here, there, direction := from, to, "out"
	if strings.Contains(from, "://") {
		here, there, direction = to, from, "in"
	}
	if isBoth {
		direction = "both"
	}
	local, isLocal := strings.CutPrefix(here, "mqtt:")
	scheme, rest, _ := strings.Cut(there, "://")
	authority, remote, _ := strings.Cut(rest, "/")
	if !isLocal || strings.HasPrefix(local, "//") || local == "" || !isMQTTEnd(there) || authority == "" || strings.Contains(remote, "@") {
		return nil, errors.New("a bridge needs mqtt:FILTER at one end and mqtt[s]://USER:PASSWORD@HOST:PORT/FILTER at the other; in a password, write %2F for /")
	}
	remote = cmp.Or(remote, local)
	// The filter is the common suffix of both sides. The levels before it are their prefixes.
	ours, theirs, filter := strings.Split(local, "/"), strings.Split(remote, "/"), ""
	for n := 1; n <= min(len(ours), len(theirs)) && ours[len(ours)-n] == theirs[len(theirs)-n]; n++ {
		filter = strings.Join(ours[len(ours)-n:], "/")
	}
	local, remote = strings.TrimSuffix(local, filter), strings.TrimSuffix(remote, filter)
	if strings.ContainsAny(local+remote, "+#") {
		return nil, errors.New("the filters may differ only before the first wildcard, as in sensors/# and site7/sensors/#")
	}
	topic := map[string]any{"filter": filter, "direction": direction, "local-prefix": local, "remote-prefix": remote}
	return map[string]any{"uri": scheme + "://" + authority, "version": cmp.Or(version, "3.1.1"), "topics": []any{topic}}, nil
}
