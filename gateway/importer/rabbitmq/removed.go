package rabbitmq

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// identity distinguishes an entry of a definitions file from the others in its section.
type identity struct {
	Vhost, Name, User, Exchange, Component string
	Source, Destination                    string
	Key                                    string `json:"routing_key"`
}

func (id identity) String() string {
	var text string
	switch {
	case id.Destination != "":
		text = fmt.Sprintf("'%s' to '%s' by '%s'", id.Source, id.Destination, id.Key)
	case id.Exchange != "":
		text = fmt.Sprintf("'%s' at '%s'", id.User, id.Exchange)
	default:
		text = fmt.Sprintf("'%s%s'", id.Name, id.User)
	}
	if id.Vhost != "" {
		text += fmt.Sprintf(" in vhost '%s'", id.Vhost)
	}
	return text
}

func (d definitions) identities(section string) (all []identity) {
	_ = json.Unmarshal(d[section], &all) // an absent section has no entries
	return all
}

type limit struct{ key, user, vhost string }

// limits returns the limits of the users and the vhosts. An import adds limits, and removes none.
func (d definitions) limits() (all []limit) {
	var users []struct {
		Name   string
		Limits map[string]any
	}
	var parameters []struct {
		Vhost, Component string
		Value            map[string]any
	}
	_ = json.Unmarshal(d["users"], &users) // RabbitMQ may write an empty table as []
	_ = json.Unmarshal(d["parameters"], &parameters)
	for _, u := range users {
		for key := range u.Limits {
			all = append(all, limit{key: key, user: u.Name})
		}
	}
	for _, p := range parameters {
		for key := range p.Value {
			if p.Component == "vhost-limits" {
				all = append(all, limit{key: key, vhost: p.Vhost})
			}
		}
	}
	return all
}

func (l limit) String() string {
	if l.user != "" {
		return fmt.Sprintf("%s of user '%s'", l.key, l.user)
	}
	return fmt.Sprintf("%s of vhost '%s'", l.key, l.vhost)
}

// onlyHere returns the names of the relevant entries that the source lacks.
func onlyHere[T interface {
	comparable
	fmt.Stringer
}](here, there []T, matters func(T) bool) (names []string) {
	atSource := map[T]bool{}
	for _, x := range there {
		atSource[x] = true
	}
	for _, x := range here {
		if !atSource[x] && matters(x) {
			names = append(names, x.String())
		}
	}
	return names
}

// warnOfRemoved warns about the users, the selected vhosts, and the definitions of the imported
// vhosts that only the node has. It deletes none of them, because it cannot distinguish one that
// was removed at the source from one that was created here.
func (r *RabbitMQ) warnOfRemoved(ctx context.Context, file definitions, caller string) error {
	var here definitions
	if err := r.Get(ctx, "/api/definitions", &here); err != nil {
		return err
	}
	isImported := map[string]bool{"": true}
	for _, v := range file.identities("vhosts") {
		isImported[v.Name] = true
	}
	matters := func(user, vhost string) bool { return isImported[vhost] && user != caller && user != access.GuestName }
	for _, section := range []string{"users", "vhosts", "permissions", "topic_permissions", "policies", "parameters", "global_parameters", "exchanges", "queues", "bindings"} {
		if r.isTenant && slices.Contains([]string{"users", "vhosts", "permissions", "topic_permissions", "global_parameters"}, section) {
			continue
		}
		if r.hidesParameters && section == "parameters" {
			continue
		}
		if r.Both && (section == "exchanges" || section == "queues" || section == "bindings") { // these are mirrored in both directions
			continue
		}
		r.WarnOfOnlyHere(section, onlyHere(here.identities(section), file.identities(section), func(id identity) bool {
			switch section {
			case "users":
				return matters(id.Name, "")
			case "vhosts":
				return id.Name != "/" && r.Vhosts.Matches(id.Name)
			}
			return matters(id.User, id.Vhost)
		}))
	}
	r.WarnOfOnlyHere("limits", onlyHere(here.limits(), file.limits(), func(l limit) bool { return matters(l.user, l.vhost) }))
	return nil
}
