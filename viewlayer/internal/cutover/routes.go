package cutover

import (
	"regexp"
	"slices"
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

// lateSuffix ends the name of a route that was added after the cutover.
const lateSuffix = ", as it was for a part of the cutover,"

// IsLate reports whether the route was added after the cutover.
func (r Route) IsLate() bool { return strings.HasSuffix(r.Name, lateSuffix) }

// lateRoutesMax bounds a state. Beyond it, forgottenRoutes stands for all further routes.
const lateRoutesMax = 200

// forgottenRoutes equals no route, so it always counts as changed.
var forgottenRoutes = Route{Name: "one of many routes" + lateSuffix}

// AddRoutes adds the routes that the state lacks, and reports whether it has changed.
func (s *State) AddRoutes(current []Route) bool {
	added := (&State{Routes: current}).ChangedRoutes(s.Routes)
	if len(added) == 0 || slices.Contains(s.Routes, forgottenRoutes) {
		return false
	}
	late := len(added)
	for _, r := range s.Routes {
		if r.IsLate() {
			late++
		}
	}
	if late > lateRoutesMax {
		s.Routes = append(s.Routes, forgottenRoutes)
		return true
	}
	for _, r := range added {
		s.Routes = append(s.Routes, Route{r.Name + lateSuffix, r.Digest})
	}
	return true
}
