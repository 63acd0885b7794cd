package rabbitmq

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/importer/sidebyside"
	"github.com/polylog-broker/polylog/gateway/links"
)

// The import pauses shovels and upstreams, because the source still runs them. The operator deletes
// one there to hand it over, so that deletion is not mirrored.

// isPermanentLink reports whether a link is permanent. A shovel that deletes itself is not, because
// it has finished its work when it disappears.
func isPermanentLink(f fields) bool {
	value := f.object("value")
	isOnce := func(limit any) bool { return limit != nil && limit != "never" }
	return links.IsComponent(f.text("component")) && !isOnce(value["src-delete-after"]) && !isOnce(value["delete-after"])
}

// warnOfHandOvers warns about the links whose messages no queue would keep once they are deleted at
// the source.
func (r *RabbitMQ) warnOfHandOvers(file definitions) {
	const order = `follow the order under "Shovels and federation" in from-rabbitmq.md, or the hand-over LOSES messages`
	var parameters, policies []fields
	_ = json.Unmarshal(file["parameters"], &parameters) // an absent section has no entries
	_ = json.Unmarshal(file["policies"], &policies)
	streams := map[string]bool{} // covers all vhosts, because a shovel's URI may name another vhost
	for _, e := range file.entries("queues") {
		streams[e.Name] = streams[e.Name] || queueOf(e).isStream
	}
	idOf := func(f fields) identity { return identity{Vhost: f.text("vhost"), Name: f.text("name")} }
	for _, p := range parameters {
		switch value := p.object("value"); {
		case p.text("component") != links.Shovel:
		case value.text("src-exchange") != "":
			r.WarnOnce("the shovel %v reads an exchange; %s", idOf(p), order)
		case streams[value.text("src-queue")] || value.object("src-consumer-args")["x-stream-offset"] != nil:
			r.WarnOnce("the shovel %v reads a stream; %s", idOf(p), order)
		}
	}
	for _, p := range policies {
		keys := p.object("definition")
		federates := keys["federation-upstream"] != nil || keys["federation-upstream-set"] != nil || keys["federation-upstream-pattern"] != nil
		if federates && slices.Contains([]string{"", "all", "exchanges"}, p.text("apply-to")) {
			r.WarnOnce("the policy %v federates the exchanges that match '%s'; %s", idOf(p), p.text("pattern"), order)
		}
	}
}

// lossyShovels returns the shovels that name no destination, by the vhost that they read from. A
// host name may be the source's own, so it is assumed to be.
func lossyShovels(file definitions) map[string][]sidebyside.Shovel {
	var parameters []fields
	_ = json.Unmarshal(file["parameters"], &parameters) // an absent section has no entries
	all := map[string][]sidebyside.Shovel{}
	for _, p := range parameters {
		value := p.object("value")
		if p.text("component") != links.Shovel || value["dest-exchange"] != nil || value["dest-queue"] != nil || value["dest-address"] != nil {
			continue
		}
		from, isFromLocal := vhostOfURI(value["src-uri"])
		// Such a shovel from a vhost into itself would loop, so this one reads from another broker.
		if to, isToLocal := vhostOfURI(value["dest-uri"]); !isFromLocal && isToLocal && from == to {
			continue
		}
		all[from] = append(all[from], sidebyside.Shovel{Vhost: p.text("vhost"), Name: p.text("name")})
	}
	return all
}

// vhostOfURI reads a shovel's URI, or the first of a list. A local URI has no host.
func vhostOfURI(value any) (vhost string, isLocal bool) {
	if list, _ := value.([]any); len(list) > 0 {
		value = list[0]
	}
	text, _ := value.(string)
	_, text, _ = strings.Cut(text, ":") // RabbitMQ accepts passwords that url.Parse refuses
	text, _, _ = strings.Cut(strings.TrimPrefix(text, "//"), "?")
	authority, path, _ := strings.Cut(text, "/")
	vhost, _ = url.PathUnescape(path) // RabbitMQ has validated the URI
	return cmp.Or(vhost, "/"), authority == "" || strings.HasSuffix(authority, "@")
}

// keepClusterName removes the source's cluster name from the file if the node needs its own. A
// federation link names its upstream queue after the cluster, so two live brokers must differ.
func (r *RabbitMQ) keepClusterName(ctx context.Context, file definitions) error {
	const parameter = "cluster_name"
	isName := func(e entry) bool { return e.Name == parameter }
	if !slices.ContainsFunc(file.entries("global_parameters"), isName) {
		return nil
	}
	err := r.Get(ctx, "/api/global-parameters/"+parameter, new(struct{}))
	federates := slices.ContainsFunc(file.entries("parameters"), func(e entry) bool { return e.Component == "federation-upstream" })
	if err == nil || r.Both && federates || r.wasJoined {
		file.filter("global_parameters", func(e entry) bool { return !isName(e) })
	}
	return importer.IgnoreNotFound(err)
}

var errLinkUndecided = errors.New("it is paused here, and the source no longer has it; run 'polylog link resume', or 'polylog link delete' if it is retired")

// namePausedLinks names the links that an import has paused. It resumes none, because a link that
// the source lacks may be retired, or may run on a third broker.
func (r *RabbitMQ) namePausedLinks(ctx context.Context, file definitions) error {
	var here []links.Status
	if err := r.Get(ctx, "/api/polylog/links", &here); importer.HasStatus(err, http.StatusNotFound) {
		return nil // the node is too old to run links
	} else if err != nil {
		return err
	}
	seen, vhosts, parameters := map[identity]bool{}, file.identities("vhosts"), file.identities("parameters")
	for _, s := range here {
		id := identity{Vhost: s.Vhost, Name: s.Name, Component: s.Component}
		isImported := slices.ContainsFunc(vhosts, func(v identity) bool { return v.Name == s.Vhost })
		// A bridge was imported from Mosquitto, which may still run it.
		if s.Reason != links.Imported || s.Component == links.Bridge || !isImported || seen[id] {
			continue
		}
		seen[id] = true
		if slices.Contains(parameters, id) {
			r.WarnOnce("the %s %v stays paused here, because the source still has it; delete it there, and run 'polylog link resume'", s.Component, id)
			continue
		}
		r.Leave(fmt.Sprintf("the %s %v", s.Component, id), errLinkUndecided)
	}
	return nil
}
