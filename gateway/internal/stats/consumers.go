package stats

import (
	"slices"
	"strings"
)

// QueueUser says that a user consumes from a queue now.
type QueueUser struct {
	Vhost, Queue, User string
	IsLink             bool `json:",omitempty"` // a shovel or federation link of another broker
}

// linkNames begin the connection names of Polylog's and RabbitMQ's links.
var linkNames = []string{"Polylog link ", "Shovel ", "Federation link "}

// QueueUsers returns the consumers in the call's vhost, or in all, without repeats from one node.
// A node that is silent adds nothing.
func (c *Reader) QueueUsers() (all []QueueUser) {
	for _, report := range c.Ask(Question{QueueUsers: &c.Vhost}) {
		all = append(all, report.QueueUsers...)
	}
	return all
}

func (st *Stats) queueUsersHere(vhost string) (all []QueueUser) {
	seen := map[QueueUser]bool{}
	for _, ch := range st.selectChannels(ClientFilter{Vhost: vhost}) {
		name := ch.conn.About().Name
		isLink := slices.ContainsFunc(linkNames, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
		for _, of := range ch.Consumers {
			if u := (QueueUser{ch.conn.Vhost, of.Queue, ch.conn.User, isLink}); !seen[u] {
				seen[u], all = true, append(all, u)
			}
		}
	}
	return all
}
