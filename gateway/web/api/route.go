package api

import (
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// Route is an HTTP method and path, with the permissions that a caller needs.
//
// If the path has the wildcard {vhost}, the vhost must exist. The caller must have access to that
// vhost. For a route that needs only the describe permission, the monitoring tag is enough.
type Route struct {
	Method, Path string
	Tag          string
	Needs        []Need
	Serve        Handler

	BodyMax   int64 // 0 means the constant BodyMax
	AnyVhost  bool  // the vhost need not exist
	Enters    bool  // the monitoring tag is never enough
	SaysTopic bool  // a not-found error says topic instead of queue
	Local     bool  // the route also works while the cluster has no majority
	Awaits    bool  // the handler itself waits until its change is durable
	Own       bool  // the route changes only the caller's own objects, unless the caller is an administrator
	DryRun    bool  // the route honours a dry run; other routes that write refuse it
	IsData    bool  // the body is a file or a list, so a "dry" field in it is not a dry run flag
	Long      bool  // the route may take longTimeout
}

// Handler implements a route. It returns a List, a Reply, or a value to encode as JSON.
type Handler func(*Call) (answer any, err error)

// Need is a required permission on the object that a wildcard of the path names.
type Need struct {
	Right access.Right
	On    string // the wildcard
	// Or is a topic permission that can replace Right. The handler checks which one it needs.
	Or access.Right
}

// On returns a Need for a permission on the object that a wildcard names.
func On(wildcard string, r access.Right) []Need { return []Need{{Right: r, On: wildcard}} }

// match returns the wildcards' values if the segments match the route's path. Only an exchange name
// may be empty, because the access table treats an empty user or vhost as all of them.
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
