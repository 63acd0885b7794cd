package cutover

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
	Name   string // for the operator; it is compared too, so rewording it changes the route
	Digest uint64 // of its definition
}

// ChangedRoutes returns the cutover's routes that are not current.
func (s *State) ChangedRoutes(current []Route) (changed []Route) {
	exists := map[Route]bool{}
	for _, r := range current {
		exists[r] = true
	}
	for _, r := range s.Routes {
		if !exists[r] {
			changed = append(changed, r)
		}
	}
	return changed
}
