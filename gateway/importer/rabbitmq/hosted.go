package rabbitmq

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/importer/rabbitnodes"
)

// A hosted RabbitMQ gives its customer one vhost and the tag policymaker or management. Only an
// administrator may export definitions, so the importer assembles them from the readable lists.

// checkTags finds out whether the user is an administrator, and otherwise lists the consequences.
func (r *RabbitMQ) checkTags(ctx context.Context) error {
	if r.source.Product == polylog {
		return nil
	}
	var caller struct{ Tags json.RawMessage } // a list, or in RabbitMQ 3.8 a string
	if err := r.ask(ctx, "whoami", &caller); err != nil {
		return err
	}
	has := func(tag string) bool { return bytes.Contains(caller.Tags, []byte(tag)) }
	if has("administrator") {
		return nil
	}
	r.isTenant, r.hidesParameters = true, !has("policymaker")
	if r.hidesParameters {
		r.WarnOnce("the user %q lacks the tag policymaker, so shovels and federation upstreams are NOT copied or checked; "+
			"a shovel without dest-exchange or dest-queue would LOSE forwarded messages", r.User)
	}
	r.WarnOnce("the user %q is not an administrator at the source, so users, permissions and topic permissions are NOT copied or compared; "+
		"create them at Polylog", r.User)
	if r.Both {
		r.WarnOnce("the source's topic permissions are unknown, so messages that are forwarded to the source show the exchange polylog.to.QUEUE; " +
			"a retry that is published to that exchange reaches only that queue")
	}
	if !has("monitoring") {
		r.WarnOnce("the user %q lacks the tag monitoring, so the gate and -finish do NOT check other users' connections or network partitions, "+
			"and can miss a stopped node", r.User)
	}
	return nil
}

// exportDefinitions returns all definitions that the user may read.
func (r *RabbitMQ) exportDefinitions(ctx context.Context) (file definitions, err error) {
	if r.isTenant {
		return r.assemble(ctx, tenantLists)
	}
	file, isFilled, err := r.exportCompletely(ctx)
	if err == nil && !r.hasExported { // later calls may run concurrently
		r.hasExported, r.trustsExport = true, !isFilled
	}
	return file, err
}

// assemble builds definitions from some of the API's lists.
func (r *RabbitMQ) assemble(ctx context.Context, lists []apiList) (file definitions, err error) {
	sections := map[string][]listEntry{}
	for _, list := range lists {
		if list.path == "parameters" && r.hidesParameters {
			continue
		}
		var entries []listEntry
		if err := r.ask(ctx, list.path, &entries); rabbitnodes.IsDenied(err) && list.component != "" {
			r.WarnOnce("the user %q may not read the source's %s, so they are NOT copied", r.User, list.path)
		} else if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if list.component != "" {
				e = e.asParameter(list.component)
			}
			sections[list.section] = append(sections[list.section], e)
		}
	}
	isExclusive := map[[2]string]bool{}
	for _, q := range sections["queues"] {
		isExclusive[[2]string{q.text("vhost"), q.text("name")}] = string(q["exclusive"]) == "true"
		delete(q, "exclusive")
	}
	file = definitions{}
	file["rabbitmq_version"], _ = json.Marshal(r.source.Version) // the node warns of version differences
	for section, entries := range sections {
		file[section], _ = json.Marshal(entries) // the entries are valid JSON
	}
	file.filter("queues", func(e entry) bool { return !isExclusive[[2]string{e.Vhost, e.Name}] })
	file.filter("exchanges", func(e entry) bool { return e.Name != "" && !strings.HasPrefix(e.Name, "amq.") })
	file.filter("bindings", func(e entry) bool {
		return e.Source != "" && (e.DestinationType != "queue" || !isExclusive[[2]string{e.Vhost, e.Destination}])
	})
	var seen []identity // the list of parameters may repeat entries that have their own lists
	file.filter("parameters", func(e entry) bool {
		id := identity{Vhost: e.Vhost, Name: e.Name, Component: e.Component}
		isNew := !slices.Contains(seen, id)
		seen = append(seen, id)
		return isNew
	})
	return file, nil
}

// apiList is one of the API's lists. If it has a component, an export holds its entries as
// parameters of that component.
type apiList struct{ section, path, component string }

var tenantLists = slices.Concat(topologyLists, []apiList{
	{"vhosts", "vhosts?disable_stats=true&columns=name,metadata", ""},
	{"policies", "policies", ""},
	{"parameters", "parameters", ""},
	{"parameters", "operator-policies", "operator_policy"},
	{"parameters", "vhost-limits", "vhost-limits"},
})

// listEntry is an entry of one of the API's lists, with its values unchanged.
type listEntry map[string]json.RawMessage

func (e listEntry) text(name string) (text string) {
	_ = json.Unmarshal(e[name], &text) // an absent field is empty
	return text
}

// asParameter converts an operator policy, or a vhost's limits, to a parameter.
func (e listEntry) asParameter(component string) listEntry {
	p := listEntry{"vhost": e["vhost"], "name": json.RawMessage(`"limits"`), "value": e["value"], "component": fmt.Appendf(nil, "%q", component)}
	if e["value"] == nil {
		p["name"] = e["name"]
		delete(e, "name")
		delete(e, "vhost")
		p["value"], _ = json.Marshal(e) // the entry is valid JSON
	}
	return p
}
