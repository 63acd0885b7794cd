package management

import (
	"cmp"
	"context"
	"errors"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// reasonMax bounds the text with which an operator closes a connection.
const reasonMax = 200

// clientFilter selects connections, and within them channels and consumers. An empty field selects all.
type clientFilter struct {
	Connection, User, Vhost string
	Channel                 int
	Queue                   string
	// Caller is set if the caller lacks the tag that gives all. It then gets its own connections and
	// channels, and the consumers of the queues that it may see.
	Caller *access.Identity `json:",omitempty"`
}

// clientFilter returns what the path names. A caller without the tag gets only its own.
func (c *call) clientFilter(tag string) clientFilter {
	f := clientFilter{Connection: c.path["connection"], User: c.path["user"], Vhost: c.vhost, Queue: c.path["queue"]}
	if !c.table.HasTag(c.caller.Identity, tag) {
		f.Caller = &c.caller.Identity
	}
	return f
}

// connection is a client of this node.
type connection struct {
	*stream.Client
	name, node string
}

// selectClients returns the connections of this node that pass a filter. In a cluster a name ends with
// the node's, because the addresses alone can be the same on two machines. A filter may leave that out.
func (a *API) selectClients(f clientFilter) (found []connection) {
	suffix := ""
	if a.Cluster.Others != nil {
		suffix = " on " + a.Cluster.Node
	}
	for _, client := range a.Cluster.Clients.Clients() {
		if f.User != "" && f.User != client.User || f.Vhost != "" && f.Vhost != client.Vhost ||
			f.Caller != nil && f.Caller.Name != client.User {
			continue
		}
		name := client.Conn.RemoteAddr().String() + " -> " + client.Conn.LocalAddr().String() + suffix
		if f.Connection == "" || f.Connection == name || f.Connection == strings.TrimSuffix(name, suffix) {
			found = append(found, connection{client, name, a.Cluster.Node})
		}
	}
	return found
}

func (a *API) connectionsHere(f clientFilter) indexed {
	all := a.selectClients(f)
	l := indexed{
		count: len(all), name: func(i int) (string, string) { return all[i].Vhost, all[i].name },
		describe: func(i int) (object, error) { return all[i].describe(), nil }, aliases: []string{"user", "protocol", "user_provided_name"},
	}
	l.quick = map[string]func(int) any{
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
	if about.Name != "" {
		o["user_provided_name"] = about.Name
		if properties[nameField] == nil {
			properties[nameField] = about.Name
		}
	}
	if about.Product != "" {
		properties["product"], properties["version"] = about.Product, about.Version
	}
	if o["client_properties"] = properties; conn.Channels == nil {
		o["client_id"] = about.Name
	}
	return withAddress(conn.withPeer(o), "", conn.Conn.LocalAddr())
}

func (conn *connection) withPeer(o object) object {
	return withAddress(o, "peer_", conn.Conn.RemoteAddr())
}

func withAddress(o object, prefix string, address net.Addr) object {
	host, digits, _ := net.SplitHostPort(address.String()) // an address without a port has neither
	o[prefix+"host"] = host
	o[prefix+"port"], _ = strconv.Atoi(digits)
	return o
}

func describeStoredTable(raw []byte) object {
	t, _, _ := message.ParseTable(raw) // an absent table is empty
	return describeTable(t)
}

func (c *call) getConnection() (any, error) {
	return c.gatherOne(connectionList, c.clientFilter(monitor))
}

// closeQuestion asks a node to close connections.
type closeQuestion struct {
	Of     clientFilter
	Reason string
}

// closeHere takes the connections off the lists at once, though their clients may be slow to leave.
func (a *API) closeHere(q *closeQuestion) int {
	all := a.selectClients(q.Of)
	for _, conn := range all {
		a.Cluster.Clients.Remove(conn.Client)
		conn.Close(q.Reason)
	}
	return len(all)
}

// closeClients closes the connections that the path names. The error is that of a silent node.
func (c *call) closeClients() (closed int, err error) {
	reason := cmp.Or(c.request.Header.Get("X-Reason"), "Closed via management plugin")
	q := closeQuestion{c.clientFilter(admin), strings.ToValidUTF8(reason[:min(len(reason), reasonMax)], "")}
	for _, r := range c.ask(question{Close: &q}) {
		if closed += r.Closed; !errors.Is(r.err, errNotRunning) {
			err = cmp.Or(err, r.err)
		}
	}
	if closed > 0 {
		c.log.Infof("%q closed %d connections of %q: %q", c.by(), closed, cmp.Or(q.Of.Connection, q.Of.User), q.Reason)
	}
	return closed, err
}

func (c *call) closeConnection() (any, error) {
	if _, err := c.getConnection(); err != nil {
		return nil, err
	}
	if closed, err := c.closeClients(); closed == 0 { // it has just ended, or is another user's
		return noContent, cmp.Or(c.table.AllowTag(c.caller.Identity, admin), err)
	}
	return noContent, nil
}

func (c *call) closeConnectionsOfUser() (any, error) {
	if c.path["user"] != c.by() {
		if err := c.table.AllowTag(c.caller.Identity, admin); err != nil {
			return nil, err
		}
	}
	_, err := c.closeClients()
	return noContent, err
}

// account names a user and a vhost.
type account struct{ User, Vhost string }

// CountOnOtherNodes returns what a user and a vhost have open on the other nodes that answer.
func (a *API) CountOnOtherNodes(ctx context.Context, user, vhost string) (sum stream.Counts) {
	for _, r := range a.askOthers(ctx, question{Counts: &account{user, vhost}})() {
		sum.VhostConnections += r.Counts.VhostConnections
		sum.UserConnections += r.Counts.UserConnections
		sum.UserChannels += r.Counts.UserChannels
	}
	return sum
}
