package links

import (
	"net"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

// Use is a queue or exchange of this broker at one end of a link. Paused links count too.
type Use struct {
	Vhost    string
	Queue    string // for a source exchange, the queue that the link binds, if its name is known
	Exchange string
	Key      string // the binding key of that queue
	// Consumes means that the link stops working if a Kafka group takes the queue over.
	Consumes bool
}

// Uses returns the local ends of the links of all vhosts.
func (r *Runner) Uses() (all []Use) {
	for _, v := range r.b.Table.Vhosts() {
		for _, l := range linksOf(r.b, v.Name) {
			all = append(all, l.uses(r.isLocal)...)
		}
	}
	return all
}

// UsesInFile is like Uses, for one vhost of a definitions file. The maps hold the policies by name.
func UsesInFile(parameters []policy.Parameter, queues, exchanges map[string]policy.Applied) (all []Use) {
	f := federator{sets: map[string][]member{}, chosen: map[string][]*link{}, used: map[string]bool{}}
	for _, p := range parameters {
		l := &link{Parameter: p, kind: p.Component, state: state{ID: "ID"}}
		switch l.plan, _, _ = parse(p); p.Component { // an import reports the errors
		case Shovel:
			f.all = append(f.all, l)
		case Upstream:
			f.upstreams = append(f.upstreams, l)
		case UpstreamSet:
			f.sets[p.Name], _ = parseSet(p.Value)
		}
	}
	for kind, objects := range map[string]map[string]policy.Applied{FederatedQueue: queues, FederatedExchange: exchanges} {
		for name, applied := range objects {
			if len(f.upstreams) > 0 && len(f.all) < fileLinksMax {
				f.add(kind, name, applied)
			}
		}
	}
	for _, l := range f.all {
		// A file does not name its own broker, so if neither end looks local, either one may be.
		hasLocalEnd := slices.ContainsFunc(slices.Concat(l.from.uris, l.to.uris), looksLocal)
		all = append(all, l.uses(func(u uri) bool { return !hasLocalEnd || looksLocal(u) })...)
	}
	return all
}

// fileLinksMax bounds the memory for a file that federates many queues from many upstreams.
const fileLinksMax = 100_000

func looksLocal(u uri) bool {
	host, _, _ := net.SplitHostPort(u.address)
	return host == "" || stream.IsLocalHost(host)
}

func (l *link) uses(isLocal func(uri) bool) (all []Use) {
	if l.kind == Upstream || l.kind == Bridge {
		return nil
	}
	if i := slices.IndexFunc(l.from.uris, isLocal); i >= 0 {
		from := Use{l.from.uris[i].vhost, l.from.queue, orEmpty(l.from.exchange), orEmpty(l.from.key), true}
		if l.kind == Shovel && from.Exchange != "" {
			from.Queue = l.ownQueue()
		}
		all = append(all, from)
	}
	if i := slices.IndexFunc(l.to.uris, isLocal); i >= 0 {
		// A federated queue fetches messages only for its own consumers.
		to := Use{Vhost: l.to.uris[i].vhost, Queue: l.to.queue, Exchange: orEmpty(l.to.exchange), Consumes: l.kind == FederatedQueue}
		if l.to.exchange != nil && to.Exchange == "" {
			to.Queue = orEmpty(l.to.key)
		}
		all = append(all, to)
	}
	return all
}

// IsFederationQueue reports whether a queue name is one that a federated exchange declares at its
// upstream.
func IsFederationQueue(name string) bool { return strings.HasPrefix(name, federationPrefix) }
