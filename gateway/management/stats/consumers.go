package stats

import (
	"regexp"
	"slices"
	"strings"
)

// QueueUser says that a user consumes from a queue now. Queue is empty for a federation link that
// is connected but idle, as a federated queue's link is while that queue has no consumers.
type QueueUser struct {
	Vhost, Queue, User string
	IsLink             bool `json:",omitempty"` // a shovel or federation link of another broker
}

// linkNames lists the prefixes of the connection names of Polylog's and RabbitMQ's links.
var linkNames = []string{"Polylog link ", "Shovel ", federationName}

const federationName = "Federation link "

// shovelReceiver matches the link name of RabbitMQ's AMQP 1.0 shovel. Its connection name is
// random.
var shovelReceiver = regexp.MustCompile(`_[0-9a-f]{8,}_receiver$`)

// QueueUsers returns the consumers in the call's vhost, or in all, without duplicates within a
// node. Unresponsive nodes are omitted.
func (c *Reader) QueueUsers() (all []QueueUser) {
	for _, report := range c.Ask(Question{QueueUsers: &c.Vhost}) {
		all = append(all, report.QueueUsers...)
	}
	return all
}

func (st *Stats) queueUsersHere(vhost string) (all []QueueUser) {
	seen := map[QueueUser]bool{}
	for _, conn := range st.selectClients(ClientFilter{Vhost: vhost}) {
		if conn.Channels == nil {
			continue
		}
		add := func(queue string, isLink bool) {
			if u := (QueueUser{conn.Vhost, queue, conn.User, isLink}); !seen[u] {
				seen[u], all = true, append(all, u)
			}
		}
		name, isIdle := conn.About().Name, true
		isLink := slices.ContainsFunc(linkNames, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
		for _, ch := range conn.Channels() {
			for _, of := range ch.Consumers {
				isIdle = false
				add(of.Queue, isLink || shovelReceiver.MatchString(of.Tag))
			}
		}
		if isIdle && strings.HasPrefix(name, federationName) {
			add("", true)
		}
	}
	return all
}
