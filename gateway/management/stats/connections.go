package stats

import (
	"context"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// ClientFilter selects connections, their channels and consumers. An empty field selects all.
type ClientFilter struct {
	Connection, User, Vhost string
	Channel                 int
	Queue                   string
	// Caller is set if the caller lacks the tag for seeing all clients. The caller then gets its own
	// connections and channels, and the consumers of the queues that it may see.
	Caller *access.Identity `json:",omitempty"`
}

type connection struct {
	*stream.Client
	name, node string
}

// selectClients returns this node's connections that pass a filter. In a cluster, a connection's
// name ends with the node's name, because the addresses can be the same on two machines. A filter
// may omit that suffix.
func (st *Stats) selectClients(f ClientFilter) (found []connection) {
	suffix := ""
	if st.Cluster.Others != nil {
		suffix = " on " + st.Cluster.Node
	}
	for _, client := range st.Cluster.Clients.Clients() {
		if f.User != "" && f.User != client.User || f.Vhost != "" && f.Vhost != client.Vhost ||
			f.Caller != nil && f.Caller.Name != client.User {
			continue
		}
		name := client.Conn.RemoteAddr().String() + " -> " + client.Conn.LocalAddr().String() + suffix
		if f.Connection == "" || f.Connection == name || f.Connection == strings.TrimSuffix(name, suffix) {
			found = append(found, connection{client, name, st.Cluster.Node})
		}
	}
	return found
}

func (st *Stats) connectionsHere(f ClientFilter) api.Indexed {
	all := st.selectClients(f)
	l := api.Indexed{
		Count: len(all), Name: func(i int) (string, string) { return all[i].Vhost, all[i].name },
		Describe: func(i int) (object, error) { return all[i].describe(), nil }, Aliases: []string{"user", "protocol", "user_provided_name"},
	}
	l.Quick = map[string]func(int) any{
		"user":               func(i int) any { return all[i].User },
		"protocol":           func(i int) any { return all[i].Protocol },
		"user_provided_name": func(i int) any { return all[i].About().Name },
		"node":               func(i int) any { return all[i].node },
		"state":              func(i int) any { return all[i].state() },
		"connected_at":       func(i int) any { return all[i].Since },
		"channels":           func(i int) any { return all[i].ChannelCount() },
		"recv_oct":           func(i int) any { return all[i].BytesRead.Load() },
		"send_oct":           func(i int) any { return all[i].BytesWritten.Load() },
	}
	return l
}

func (conn *connection) state() string {
	if conn.Blocked.Load() {
		return "blocked"
	}
	return "running"
}

func (conn *connection) describe() object {
	about := conn.About()
	o := object{
		"name": conn.name, "node": conn.node, "vhost": conn.Vhost, "user": conn.User, "protocol": conn.Protocol,
		"type": "network", "state": conn.state(), "ssl": access.IsEncrypted(conn.Conn), "connected_at": conn.Since,
		"channels": conn.ChannelCount(), "recv_oct": conn.BytesRead.Load(), "send_oct": conn.BytesWritten.Load(),
		"timeout": int64(about.Heartbeat / time.Second), "channel_max": about.ChannelMax, "frame_max": about.FrameMax,
	}
	properties, nameField := describeStoredTable(about.Properties), "client_id"
	if conn.Channels != nil {
		nameField = "connection_name"
	}
	if about.Container != "" {
		o["container_id"] = about.Container
	}
	if about.Name != "" {
		o["user_provided_name"] = about.Name
		if properties[nameField] == nil {
			properties[nameField] = about.Name
		}
	}
	if about.Product != "" {
		properties["product"], properties["version"] = about.Product, about.Version
	}
	o["client_properties"] = properties
	if conn.Channels == nil {
		o["client_id"] = about.Name
	}
	return withAddress(conn.withPeer(o), "", conn.Conn.LocalAddr())
}

func (conn *connection) withPeer(o object) object {
	return withAddress(o, "peer_", conn.Conn.RemoteAddr())
}

func withAddress(o object, prefix string, address net.Addr) object {
	host, digits, _ := net.SplitHostPort(address.String()) // an address without a port gives an empty host and port
	o[prefix+"host"] = host
	o[prefix+"port"], _ = strconv.Atoi(digits)
	return o
}

func describeStoredTable(raw []byte) object {
	t, _, _ := message.ParseTable(raw) // an absent table is empty
	return api.DescribeTable(t)
}

type CloseQuestion struct {
	Of     ClientFilter
	Reason string
}

// closeHere closes connections and removes them from the lists immediately, even if their clients
// are slow to disconnect.
func (st *Stats) closeHere(q *CloseQuestion) int {
	all := st.selectClients(q.Of)
	for _, conn := range all {
		st.Cluster.Clients.Remove(conn.Client)
		conn.Close(q.Reason)
	}
	return len(all)
}

// account names a user and a vhost.
type account struct{ User, Vhost string }

// CountOnOtherNodes returns the connections and channels that a user and a vhost have on the other
// nodes that respond.
func (st *Stats) CountOnOtherNodes(ctx context.Context, user, vhost string) (sum stream.Counts) {
	for _, r := range st.askOthers(ctx, Question{Counts: &account{user, vhost}})() {
		sum.VhostConnections += r.Counts.VhostConnections
		sum.UserConnections += r.Counts.UserConnections
		sum.UserChannels += r.Counts.UserChannels
	}
	return sum
}
