package api

import (
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// Route is a method on a path, with what a caller needs for it.
//
// If the path has the wildcard {vhost}, the vhost must exist. The caller must be able to enter it,
// except that the tag monitoring is enough for a route that needs no right but describe.
type Route struct {
	Method, Path string
	Tag          string
	Needs        []Need
	Serve        Handler

	BodyMax   int64 // 0: the constant BodyMax
	AnyVhost  bool  // the vhost need not exist
	Enters    bool  // the tag monitoring is not enough, whatever the route needs
	SaysTopic bool  // a refusal calls an absent topic a topic, and not a queue
	Local     bool  // the route also answers while the cluster has no majority
	Own       bool  // the route changes only what is the caller's own, unless that is an administrator
	DryRun    bool  // the route honours a dry run; other routes that write refuse it
	IsData    bool  // the route refuses a body that is not its file or list, in which "dry" is just a word
	Long      bool  // the route may take longTimeout
}

// Handler does what a route is for. Its answer is a list, a reply, or a value for JSON.
type Handler func(*Call) (answer any, err error)

// Need is a right on the object that a wildcard of the path names.
type Need struct {
	Right access.Right
	On    string // the wildcard
	// Or is a right on a topic that will do in place of Right. The handler checks which one it needs.
	Or access.Right
}

// On returns the need of a right on the object that a wildcard names.
func On(wildcard string, r access.Right) []Need { return []Need{{Right: r, On: wildcard}} }

// match returns the values of the wildcards if the parts are the route's path. Only the name of an
// exchange may be empty: for the table of access, an empty user or vhost stands for all.
func (rt *Route) match(parts []string) (values map[string]string, ok bool) {
	if strings.Count(rt.Path, "/") != len(parts)-1 {
		return nil, false
	}
	values = map[string]string{}
	for i, want := range strings.Split(rt.Path, "/") {
		name, isWildcard := strings.CutPrefix(want, "{")
		if !isWildcard && want != parts[i] || parts[i] == "" && (want != "{exchange}" || i == len(parts)-1) {
			return nil, false
		}
		if isWildcard {
			values[strings.TrimSuffix(name, "}")] = parts[i]
		}
	}
	return values, true
}
