package rabbitmq

import (
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/gateway/importer/sidebyside"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

// inventory describes the whole source, including the vhosts that the operator has excluded.
type inventory struct {
	vhosts  []string
	queues  []entry
	shovels map[string][]sidebyside.Shovel // keyed by the vhost that the shovels read from
}

func inventoryOf(unfiltered definitions) inventory {
	return inventory{unfiltered.vhostNames(), unfiltered.entries("queues"), lossyShovels(unfiltered)}
}

// omitted lists the vhosts that are not joined, and their queues.
func (r *RabbitMQ) omitted() (all []importapi.Omission) {
	left, vhosts := r.LeftObjects(), map[string]importapi.Omission{}
	for _, name := range r.inventory.vhosts {
		o := importapi.Omission{Kind: "vhost", Vhost: name, Name: name}
		switch why := left[vhostObject(name)]; {
		case !r.Vhosts.Matches(name):
			o.IsExcluded, o.Reason = true, fmt.Sprintf("-vhosts or -except-vhosts excludes %s; restart the importer with it included", vhostObject(name))
		case why != nil:
			o.Reason = fmt.Sprintf("%s is not joined: %.500s", vhostObject(name), why)
		case r.bridge.HasReported(name):
			continue
		default:
			o.Reason = vhostObject(name) + " is not joined yet; if that lasts, see the importer's log"
		}
		all, vhosts[name] = append(all, o), o
	}
	for _, q := range r.inventory.queues {
		if o, isOmitted := vhosts[q.Vhost]; isOmitted && !sidebyside.IsOwn(q.Name) {
			o.Kind, o.Name = "queue", q.Name
			all = append(all, o)
		}
	}
	return all
}

// omissionsFor returns the omitted objects that a vhost's report lists. Every report names the
// vhosts that are not migrated, because those have no report of their own. Only one report lists
// their queues, which can be thousands.
func omissionsFor(all []importapi.Omission, vhost, carrier string) (some []importapi.Omission) {
	for _, o := range all {
		if o.Vhost != vhost && (vhost == carrier || carrier == "" || o.Kind == "vhost" && !o.IsExcluded) {
			some = append(some, o)
		}
	}
	return some
}

// carrier returns the vhost whose report lists the omitted queues, or "".
func (r *RabbitMQ) carrier() string {
	if i := slices.IndexFunc(r.joins.names, r.bridge.HasReported); i >= 0 {
		return r.joins.names[i]
	}
	return ""
}
