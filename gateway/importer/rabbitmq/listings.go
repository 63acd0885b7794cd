package rabbitmq

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/importer"
)

// An export can be incomplete. With management.disable_stats and management.enable_queue_totals,
// RabbitMQ exports no queues and none of their bindings. The importer therefore checks the export
// against the API's lists, and the lists against the totals of the overview.

// topologyLists has the bindings first, so that their sources and destinations are in the lists
// that are read later.
var topologyLists = []apiList{
	{"bindings", "bindings?columns=source,vhost,destination,destination_type,routing_key,arguments", ""},
	{"queues", "queues?disable_stats=true&columns=name,vhost,durable,auto_delete,exclusive,arguments", ""},
	{"exchanges", "exchanges?disable_stats=true&columns=name,vhost,type,durable,auto_delete,internal,arguments", ""},
}

// exportCompletely returns the export, with the topology that only the lists have. The first call
// compares the two. Later calls do so only if the export was incomplete, or has no queue.
func (r *RabbitMQ) exportCompletely(ctx context.Context) (file definitions, isFilled bool, err error) {
	if err := r.ask(ctx, "definitions", &file); err != nil || r.source.Product == polylog || r.trustsExport && len(file.entries("queues")) > 0 {
		return file, false, err
	}
	before, err := r.assemble(ctx, topologyLists)
	if err != nil || len(before.without(file)) == 0 {
		return file, false, err
	}
	// Clients may be creating and deleting objects. Only those that are listed both before and after
	// an export are really missing from it.
	file = nil
	if err := r.ask(ctx, "definitions", &file); err != nil {
		return nil, false, err
	}
	after, err := r.assemble(ctx, topologyLists)
	if err != nil {
		return nil, false, err
	}
	missing := after.without(file).without(after.without(before))
	for section, added := range missing {
		var have, more []json.RawMessage
		_, _ = json.Unmarshal(file[section], &have), json.Unmarshal(added, &more) // an absent section has no entries
		file[section], _ = json.Marshal(append(have, more...))                    // the entries are valid JSON
	}
	if len(missing) > 0 {
		r.WarnOnce("the source's export lacks some %s, which are copied from its lists instead; "+
			"RabbitMQ omits them if management.disable_stats and management.enable_queue_totals are set",
			strings.Join(slices.Sorted(maps.Keys(missing)), " and "))
	}
	return file, len(missing) > 0, nil
}

// without returns the sections of the topology with the entries that another file lacks. It ignores
// the arguments of bindings, whose form may differ between an export and a list.
func (d definitions) without(other definitions) definitions {
	type key struct{ vhost, name, source, destination, kind, routingKey string }
	keyOf := func(e entry) key {
		return key{e.Vhost, e.Name, e.Source, e.Destination, e.DestinationType, e.RoutingKey}
	}
	rest := definitions{}
	for _, list := range topologyLists {
		has := map[key]bool{}
		for _, e := range other.entries(list.section) {
			has[keyOf(e)] = true
		}
		rest[list.section] = d[list.section]
		rest.filter(list.section, func(e entry) bool { return !has[keyOf(e)] })
		if len(rest.entries(list.section)) == 0 {
			delete(rest, list.section)
		}
	}
	return rest
}

type totals struct{ Queues, Exchanges int }

// checkTotals reports the objects that the overview counts, but no list shows. The totals of a user
// who is not an administrator can include other customers' vhosts.
func (r *RabbitMQ) checkTotals(ctx context.Context) error {
	if r.isTenant || r.source.Product == polylog {
		return nil
	}
	missing := r.source.Totals
	for range 3 { // a single reading can differ because of objects that come and go
		var queues, exchanges []json.RawMessage
		var now struct {
			Totals totals `json:"object_totals"`
		}
		for _, call := range []struct {
			path   string
			answer any
		}{{"queues?disable_stats=true&columns=name", &queues}, {"exchanges?disable_stats=true&columns=name", &exchanges}, {"overview", &now}} {
			if err := r.ask(ctx, call.path, call.answer); err != nil {
				return err
			}
		}
		missing.Queues = max(0, min(missing.Queues, min(r.source.Totals.Queues, now.Totals.Queues)-len(queues)))
		missing.Exchanges = max(0, min(missing.Exchanges, min(r.source.Totals.Exchanges, now.Totals.Exchanges)-len(exchanges)))
		if missing == (totals{}) {
			return nil
		}
	}
	why := importer.Permanentf("the source's overview counts them, but its API does not list them; " +
		"check that all its nodes are running, and compare with `rabbitmqctl list_queues`")
	r.Leave(fmt.Sprintf("%d queues and %d exchanges", missing.Queues, missing.Exchanges), why)
	return nil
}
