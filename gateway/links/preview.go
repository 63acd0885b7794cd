package links

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

// Stop is a link that a change would stop. Part tells apart the links of one name.
type Stop struct{ Vhost, Name, Part, Text string }

func (l *link) stop(why string) Stop {
	return Stop{l.Vhost, l.Name, l.id(), fmt.Sprintf("%v stops, because %s", l, why)}
}

// StoppedByPolicies returns the federation links that a vhost would lose with other policies.
func StoppedByPolicies(b *api.Broker, vhost string, next *policy.Set) (all []Stop) {
	kept := map[string]bool{}
	for _, l := range linksUnder(b, vhost, next) {
		kept[l.id()] = true
	}
	for _, l := range linksOf(b, vhost) {
		if l.isActive() && !kept[l.id()] {
			all = append(all, l.stop("no policy names its upstream"))
		}
	}
	return all
}

// StoppedByAccess returns the links whose creators lack a permission in a draft of the table, and
// have it now.
func (r *Runner) StoppedByAccess(draft *access.Table) (all []Stop) {
	var present *access.Table // a draft too, so that refusals are not logged
	for _, v := range r.b.Table.Vhosts() {
		for _, l := range linksOf(r.b, v.Name) {
			if !l.isActive() || l.Creator == nil || l.err != nil {
				continue
			}
			err := r.checkPermissions(l, draft)
			if err != nil && present == nil {
				present = r.b.Table.Draft()
			}
			if err != nil && r.checkPermissions(l, present) == nil {
				all = append(all, l.stop(fmt.Sprintf("it runs as its creator %q: %v", l.Creator.Name, err)))
			}
		}
	}
	return all
}

// checkPermissions makes the checks that an attempt repeats while the link runs.
func (r *Runner) checkPermissions(l *link, table *access.Table) error {
	localEnd := func(e end) *local {
		if i := slices.IndexFunc(e.uris, r.isLocal); i >= 0 {
			return &local{Broker: r.b, at: e.uris[i], principal: table.Resume(*l.Creator, e.uris[i].vhost, "").Confirm()}
		}
		return nil
	}
	err := l.checkCreator(table, l.Vhost)
	if l.kind == Bridge { // a bridge also needs its filters' keys, which only its session checks
		p := table.Resume(*l.Creator, l.Vhost, "").Confirm()
		if on := access.Exchange(access.MQTTExchange); !p.May(access.Publish, on) && !p.May(access.Read, on) {
			err = cmp.Or(err, p.Allow(access.Publish, on))
		}
		return err
	}
	if s := localEnd(l.from); s != nil {
		err = cmp.Or(err, s.principal.Err(), s.allowSource(l))
	}
	if s := localEnd(l.to); s != nil && l.to.queue != "" {
		err = cmp.Or(err, s.principal.Err(), s.Queues.Allow(s.principal, access.Put, l.to.queue))
	} else if s != nil && orEmpty(l.to.exchange) != "" {
		err = cmp.Or(err, s.principal.Err(), s.principal.Allow(access.Publish, access.Exchange(*l.to.exchange)))
	} else if s != nil {
		err = cmp.Or(err, s.principal.Err())
	}
	return err
}

func (s *local) allowSource(l *link) error {
	switch {
	case l.from.queue != "":
		needs := access.Consume
		if q, err := s.Queues.Find(s.at.vhost, l.from.queue, ""); err == nil {
			needs = q.RightsToConsume(l.from.consumerArguments)
		}
		return s.Queues.Allow(s.principal, needs, l.from.queue)
	case l.kind != Shovel:
		return s.principal.Allow(access.Read, access.Exchange(orEmpty(l.from.exchange)))
	}
	b := l.ownBinding()
	b.Namespace = s.at.vhost
	return cmp.Or(s.Router.AllowReading(s.principal, b), s.allowOwnQueue(b.Destination, l.from.arguments),
		s.Queues.Allow(s.principal, access.Consume, b.Destination))
}

// IsPaused reports whether an operator or an import has paused the links of a parameter.
func IsPaused(b *api.Broker, p policy.Parameter) bool {
	s, _ := readState(b.Store, p)
	return s.Paused
}
