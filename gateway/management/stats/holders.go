package stats

import (
	"cmp"
	"strings"
)

// A claim names its holder by protocol and address, as in "amqp 10.0.0.7:40112 channel 1". Only the
// holder's node knows the client's own name.

// Holder names a channel or a member with unacknowledged messages, as its claims do.
type Holder struct{ Name, Node string }

// HolderConnection is the connection of a Holder. It is empty if the connection has ended, if its
// node does not respond, or if the caller may not see it.
type HolderConnection struct {
	Connection string `json:"connection,omitempty"`      // the connection's name in the list of connections
	Name       string `json:"connection_name,omitempty"` // AMQP's connection_name or container, or Kafka's client id
}

// holdersQuestion asks a node for the connections of its holders.
type holdersQuestion struct {
	Of      ClientFilter
	Holders []Holder
}

// ConnectionsOf finds the connections of holders in the call's vhost, on all nodes. A caller
// without the tag monitoring gets only its own, as in the list of connections.
func (c *Reader) ConnectionsOf(holders []Holder) []HolderConnection {
	if len(holders) == 0 {
		return nil
	}
	q := &holdersQuestion{ClientFilter{Vhost: c.Vhost}, holders}
	if !c.SeesAll() {
		q.Of.Caller = &c.Caller.Identity
	}
	all := c.Stats.holdersHere(q)
	var elsewhere []Report
	for _, h := range holders {
		if h.Node != c.Stats.Cluster.Node {
			elsewhere = c.Stats.askOthers(c.Ctx, Question{Holders: q})()
			break
		}
	}
	for _, r := range elsewhere {
		for i, found := range r.Holders[:min(len(r.Holders), len(all))] { // an older release returns no holders
			all[i] = cmp.Or(all[i], found)
		}
	}
	return all
}

func (st *Stats) holdersHere(q *holdersQuestion) []HolderConnection {
	type peer struct{ protocol, address string }
	wanted := map[peer][]int{}
	for i, h := range q.Holders {
		if words := strings.Fields(h.Name); len(words) > 1 && h.Node == st.Cluster.Node {
			p := peer{words[0], strings.TrimSuffix(words[1], ",")}
			wanted[p] = append(wanted[p], i)
		}
	}
	all := make([]HolderConnection, len(q.Holders))
	if len(wanted) == 0 {
		return all
	}
	for _, conn := range st.selectClients(q.Of) {
		protocol, _, _ := strings.Cut(strings.TrimPrefix(conn.Protocol, "Web "), " ")
		for _, i := range wanted[peer{strings.ToLower(protocol), conn.Conn.RemoteAddr().String()}] {
			about := conn.About()
			all[i] = HolderConnection{conn.name, cmp.Or(about.Name, about.Container)}
		}
	}
	return all
}
