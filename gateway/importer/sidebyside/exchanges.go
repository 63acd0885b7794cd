package sidebyside

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

// builtInExchanges are those that every vhost has and that clients can bind and publish to.
var builtInExchanges = []string{"amq.direct", "amq.fanout", "amq.headers", "amq.match", "amq.topic"}

// exchangeRows returns the verdicts for publishers. An exchange must wait for everything that it
// can route to, whatever the routing key. rows are the vhost's other verdicts.
func (s *session) exchangeRows(rows []importapi.Row) (exchanges []importapi.Row) {
	s.mu.Lock()
	views, upstream := s.views, s.compared.Upstream
	forward, backward := s.publishBlockers(rows)
	conflicts := s.conflicts // a poll replaces the map
	s.mu.Unlock()
	if views[here] == nil {
		return nil
	}
	names, feeders := slices.Clone(builtInExchanges), map[End][]string{}
	for name, from := range upstream {
		feeders[End{"exchange", name}] = slices.Clone(from)
	}
	for _, v := range views {
		for _, b := range v.bindings {
			to := End{b.DestinationType, b.Destination}
			feeders[to] = append(feeders[to], b.Source)
		}
		for _, o := range v.objects {
			if o.exchange == nil {
				continue
			}
			names = append(names, o.exchange.Name)
			if end, name := (End{"exchange", o.exchange.Name}), o.name(s.name); conflicts[name] != "" {
				forward[end] = name + ": " + conflicts[name]
				backward[end] = forward[end]
			}
		}
	}
	spreadUpstream(forward, feeders)
	spreadUpstream(backward, feeders)
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		row, end := importapi.Row{Kind: "exchange", Name: name, Verdict: importapi.MayMove}, End{"exchange", name}
		if !views[here].hasExchange(name) || !views[there].hasExchange(name) {
			row.Withhold("only one broker has it")
		}
		if reason := forward[end]; reason != "" {
			row.BlockMigration(reason)
		}
		if reason := backward[end]; reason != "" {
			row.BlockRollback(reason)
		}
		exchanges = append(exchanges, row)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.blockMigrations(exchanges)
	if doubt := cmp.Or(s.doubt(), s.unknownRoutes()); doubt != "" {
		for i := range exchanges {
			exchanges[i].Withhold(doubt)
		}
	}
	return exchanges
}

// publishBlockers returns the destinations that keep their publishers from migrating, and from
// rolling back. It is called with vhost.mu held.
func (v *vhost) publishBlockers(rows []importapi.Row) (forward, backward map[End]string) {
	forward, backward = map[End]string{}, map[End]string{}
	block := func(direction map[End]string, kind, name, reason string) {
		direction[End{"queue", name}] = fmt.Sprintf("it routes to %s '%s': %s", kind, name, reason)
	}
	for _, r := range rows {
		if r.Kind != "queue" && r.Kind != "stream" && r.Kind != "topic" {
			continue
		}
		if q := v.relays[relayPrefix+r.Name]; r.Kind == "stream" && r.Flow != "" || q != nil && q.isImporting {
			block(forward, r.Kind, r.Name, "Polylog refuses its messages until -finish; migrate this publisher after that")
			continue
		}
		// A stream that only Polylog has is itself waiting for its publishers to migrate.
		if !r.IsClear() && !slices.Contains(v.onlyHere, r.Name) {
			block(forward, r.Kind, r.Name, r.Reason)
		}
		// A bound topic keeps getting the messages of a publisher that rolls back, and so do the readers
		// of a queue without workers at the source.
		if back := r.ForRollback(); !back.IsClear() && back.Reason != hasReaders && (back.Reason != lacksTopic || slices.Contains(v.onlyHere, r.Name)) {
			block(backward, r.Kind, r.Name, back.Reason)
		}
	}
	for _, o := range v.omitted {
		if o.Kind == "topic" { // only Polylog has it
			block(backward, o.Kind, o.Name, o.Reason)
		} else {
			block(forward, o.Kind, o.Name, o.Reason)
		}
	}
	for _, name := range v.misbound {
		forward[End{"exchange", name}], backward[End{"exchange", name}] = proxyQueueReason, proxyQueueReason
	}
	return forward, backward
}

// spreadUpstream gives each exchange the reason of the nearest destination that it can route to.
func spreadUpstream(reasons map[End]string, feeders map[End][]string) {
	// Sorting keeps the reasons the same from report to report.
	pending := slices.SortedFunc(maps.Keys(reasons), func(a, b End) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name)) })
	for i := 0; i < len(pending); i++ {
		for _, name := range feeders[pending[i]] {
			if from := (End{"exchange", name}); reasons[from] == "" {
				reasons[from], pending = reasons[pending[i]], append(pending, from)
			}
		}
	}
}
