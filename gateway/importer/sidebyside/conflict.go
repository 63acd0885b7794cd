package sidebyside

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

// conflict is an object that differs between the brokers, and that the importer does not change.
type conflict struct {
	object
	reason string
}

const inexactReason = "an argument here has a type that cannot be copied, such as a timestamp; use a string or a plain number"

const hiddenReason = "an argument at the source has a type that cannot be copied, such as a timestamp; " +
	"use strings, or a few plain numbers"

const nestedReason = "an array or a table in its arguments has other types here than at the source, which compares them; " +
	"bind with the same types on both brokers"

const proxyQueueReason = "an exclusive queue is bound to this exchange with an argument that cannot be copied, such as a timestamp, so it may miss " +
	"the other broker's messages; use a string or a plain number"

const staleReason = "only the source has it, and already had it at -finish, so it may have been deleted here since; " +
	"declare it here, or delete it there"

// differences returns the objects whose declarations differ or cannot be read exactly.
func differences(views [2]*view) (all []conflict) {
	for i, o := range views[there].objects {
		if mine, has := views[here].objects[i]; has && mine.version != o.version {
			all = append(all, conflict{o, fmt.Sprintf("it is (%s) here and (%s) at the source, so a client that moves cannot declare it; "+
				"delete the wrong one", mine.shape(), o.shape())})
		}
	}
	for i, o := range views[here].objects {
		if o.binding != nil && o.binding.IsInexact && !views[there].has(i) {
			all = append(all, conflict{o, inexactReason})
		}
	}
	for i, o := range views[there].objects {
		switch mine := views[here].objects[i]; {
		case o.binding == nil:
		case o.binding.IsInexact:
			all = append(all, conflict{o, hiddenReason})
		case mine.binding != nil && differInNestedTypes(mine.binding, o.binding):
			all = append(all, conflict{o, nestedReason})
		}
	}
	for _, w := range bothSides {
		for name, c := range views[w].classes {
			if opposite := views[w.other()].classes[name]; c == shared && opposite != shared && opposite != absent {
				all = append(all, conflict{object{queue: views[w].queues[name]},
					fmt.Sprintf("%v its name belongs to a stream, a topic or an exclusive queue, so its messages are not forwarded", w.other())})
			}
		}
	}
	return all
}

// conflictsOf returns the reasons of the differences, by object.
func conflictsOf(views [2]*view, vhost string) map[string]string {
	return reasonsOf(differences(views), vhost)
}

func reasonsOf(conflicts []conflict, vhost string) map[string]string {
	reasons := map[string]string{}
	for _, c := range conflicts {
		reasons[c.name(vhost)] = c.reason
	}
	return reasons
}

// End is an exchange or a queue, in the form of a binding's destination.
type End struct{ Kind, Name string }

// cause is a difference between the brokers, with the first destination whose messages it affects.
type cause struct {
	name string
	at   End
}

// hinderedBy returns, for each queue, the name of a conflict on a route to that queue, or else of a
// binding that could not be copied.
func hinderedBy(conflicts []conflict, unbound []change, views [2]*view, vhost string) map[string]string {
	var causes []cause
	slices.SortFunc(conflicts, func(a, b conflict) int { return cmp.Compare(a.version, b.version) }) // sort, so that the same cause is reported each time
	slices.SortFunc(unbound, func(a, b change) int { return cmp.Compare(a.version, b.version) })
	for _, c := range unbound {
		conflicts = append(conflicts, conflict{object: c.object})
	}
	for _, c := range conflicts {
		switch {
		case c.binding != nil:
			causes = append(causes, cause{c.name(vhost), End{c.binding.DestinationType, c.binding.Destination}})
		case c.exchange != nil:
			causes = append(causes, cause{c.name(vhost), End{"exchange", c.exchange.Name}})
		}
	}
	return queuesBehind(causes, views[:]...)
}

// queuesBehind returns for each queue the first cause from which a message can be routed to it.
func queuesBehind(causes []cause, views ...*view) map[string]string {
	onward := map[End][]End{}
	for i := 0; i < len(views) && len(causes) > 0; i++ {
		for exchange, to := range views[i].links {
			from := End{"exchange", exchange}
			onward[from] = append(onward[from], to)
		}
	}
	isReached, queues := map[End]bool{}, map[string]string{}
	var spread func(End, string)
	spread = func(to End, name string) {
		if isReached[to] {
			return
		}
		isReached[to] = true
		if to.Kind == "queue" {
			queues[to.Name] = name
		}
		for _, next := range onward[to] {
			spread(next, name)
		}
	}
	for _, c := range causes {
		spread(c.at, c.name)
	}
	return queues
}

// links yields each exchange with each destination to which it can route a message.
func (v *view) links(yield func(exchange string, to End) bool) {
	for _, o := range v.objects {
		if b := o.binding; b != nil && !yield(b.Source, End{b.DestinationType, b.Destination}) {
			return
		}
		if to := alternateOf(o.exchange); to != nil && !yield(o.exchange.Name, End{"exchange", *to}) {
			return
		}
	}
}

// alternateOf returns the alternate exchange that an argument names, or nil. x may be nil.
func alternateOf(x *importapi.Exchange) *string {
	var arguments struct {
		Alternate *string `json:"alternate-exchange"`
	}
	if x != nil {
		_ = json.Unmarshal(x.Arguments, &arguments) // an empty table may be []
	}
	return arguments.Alternate
}

// noteConflicts records the conflicts, and warns about the new ones.
func (s *session) noteConflicts(views [2]*view) {
	all := append(differences(views), s.planner.stale...)
	for _, r := range s.refusals {
		all = append(all, r.conflict)
	}
	conflicts, hindered := reasonsOf(all, s.name), hinderedBy(all, s.unbound, views, s.name)
	onlyHere, misbound := s.streamsOnlyHere(views), inexactProxyQueues(views)
	omitted := append(s.omittedIn(views[there]), s.excludedTopics(views)...)
	s.mu.Lock()
	known := s.conflicts
	s.conflicts, s.hindered, s.onlyHere, s.misbound = conflicts, hindered, onlyHere, misbound
	s.mine, s.listedAt, s.omitted = views[here], views[there].began, omitted
	s.notePolicyRoutes()
	s.mu.Unlock()
	for _, object := range slices.Sorted(maps.Keys(conflicts)) {
		if known[object] != conflicts[object] {
			s.Warn(object + ": " + conflicts[object])
		}
	}
}

func (v *vhost) queueObject(name string) string { return importapi.Object("queue", name, v.name) }
