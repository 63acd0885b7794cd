package importer

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// identity tells an entry of a definitions file from the others of its section.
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
	_ = json.Unmarshal(d[section], &all) // an absent section has none
	return all
}

// warnOfRemoved names the users, and the definitions of the imported vhosts, that only the node
// has. It deletes none, because it cannot tell one that was removed at the source from one that was
// created here.
func (r *RabbitMQ) warnOfRemoved(ctx context.Context, file definitions, caller string) error {
	var here definitions
	if err := r.get(ctx, "/api/definitions", &here); err != nil {
		return err
	}
	isImported := map[string]bool{"": true}
	for _, v := range file.identities("vhosts") {
		isImported[v.Name] = true
	}
	for _, section := range []string{"users", "permissions", "topic_permissions", "policies", "parameters", "exchanges", "queues", "bindings"} {
		atSource := map[identity]bool{}
		for _, id := range file.identities(section) {
			atSource[id] = true
		}
		var names []string
		for _, id := range here.identities(section) {
			user := id.User
			if section == "users" {
				user = id.Name
			}
			if !atSource[id] && isImported[id.Vhost] && user != caller && user != access.GuestName {
				names = append(names, id.String())
			}
		}
		r.warnOfOnlyHere(section, names)
	}
	return nil
}
