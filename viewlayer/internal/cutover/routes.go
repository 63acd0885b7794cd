package cutover

import (
	"regexp"
	"strings"
)

// Match says whether a record of an event topic was routed to the queue too.
type Match uint8

// A match is Uncertain if the route depended on more than the record shows, such as BCC keys.
const (
	Unrouted Match = iota
	Uncertain
	Routed
)

// Route is a binding or setting that routes messages to the queue.
type Route struct {
	Name   string // for the operator; nodes with revision 8 compare its wording too
	Digest uint64 // a digest of its definition
}

var quoted = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)

// identity drops the wording of the name. It keeps the quoted queues, exchanges and topics, because
// stored digests do not cover them.
func (r Route) identity() Route {
	return Route{strings.Join(quoted.FindAllString(r.Name, -1), ""), r.Digest}
}

func (s *State) ChangedRoutes(current []Route) (changed []Route) {
	exists := map[Route]bool{}
	for _, r := range current {
		exists[r.identity()] = true
	}
	for _, r := range s.Routes {
		if !exists[r.identity()] {
			changed = append(changed, r)
		}
	}
	return changed
}
