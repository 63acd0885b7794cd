package cli

import (
	"cmp"
	"flag"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"reflect"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/gateway/management/polylog"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// vhostFilter adds -vhost to a command that covers all visible vhosts by default.
func vhostFilter(fs *flag.FlagSet) *string {
	return fs.String("vhost", "", "list only this `VHOST` (default: all that the user can access)")
}

// columnsOf returns a query that selects the JSON fields of T, which keeps long lists small.
func columnsOf[T any]() string {
	var names []string
	for field := range reflect.TypeFor[T]().Fields() {
		names = append(names, field.Tag.Get("json"))
	}
	return "?columns=" + url.QueryEscape(strings.Join(names, ","))
}

type listedQueue struct {
	Vhost          string `json:"vhost"`
	Name           string `json:"name"`
	Kind           string `json:"kind"`
	Type           string `json:"type"`
	Durable        bool   `json:"durable"`
	Policy         string `json:"policy"`
	AckPolicy      string `json:"ack_policy"`
	Records        int64  `json:"records"`
	Ready          int64  `json:"ready"`
	Unacknowledged int64  `json:"unacknowledged"`
	Delayed        int64  `json:"delayed"`
	Consumers      int64  `json:"consumers"`
	Groups         int    `json:"groups"`
	Lag            int64  `json:"lag"`
	Paused         bool   `json:"paused"`
	MovedTo        string `json:"moved_to"`

	Cutover *polylog.Cutover `json:"cutover"`
}

func listQueues(fs *flag.FlagSet) apiAction {
	vhost := vhostFilter(fs)
	path := func(*apiRequest) string {
		return strings.TrimSuffix(apiPath("polylog", "topics", *vhost), "/") + columnsOf[listedQueue]() + "&queues=true&hidden=true"
	}
	heading := []any{"VHOST", "NAME", "TYPE", "STATE", "READY", "UNACKED", "DELAYED", "CONSUMERS", "ACK POLICY", "KAFKA LAG"}
	return listing(fs, path, heading, func(q listedQueue) []any {
		state, lag := "running", "-"
		if q.MovedTo != "" {
			state = "moved"
		} else if q.Paused {
			state = "paused"
		} else if q.Cutover != nil {
			state = "cut-over"
		}
		if q.Cutover != nil && q.Cutover.Lag != nil {
			lag = strconv.FormatInt(max(q.Lag, *q.Cutover.Lag), 10)
		} else if q.Groups > 0 {
			lag = strconv.FormatInt(q.Lag, 10)
		}
		if q.Kind == "stream" {
			q.Ready = q.Records
		}
		return []any{word(q.Vhost), word(q.Name), word(q.Type), state, q.Ready, q.Unacknowledged, q.Delayed, q.Consumers, q.AckPolicy, lag}
	})
}

func exchangeCommand() Command {
	return apiGroup("exchange", "list exchanges, and pair them with Kafka topics", access.TagManagement, func() []apiCall {
		return []apiCall{{
			name: "exchange list", summary: "list exchanges", define: listExchanges,
			about: "Lists exchanges with their types and arguments. The default exchange appears as amq.default,\n" +
				"and has an empty name in JSON.",
		}, pairCall, unpairCall, deleteExchangeCall, purgeExchangeCall}
	})
}

type listedExchange struct {
	Vhost      string         `json:"vhost"`
	Name       string         `json:"name"`
	Type       string         `json:"type"`
	Durable    bool           `json:"durable"`
	AutoDelete bool           `json:"auto_delete"`
	Internal   bool           `json:"internal"`
	Policy     string         `json:"policy"`
	Arguments  map[string]any `json:"arguments"`
}

func listExchanges(fs *flag.FlagSet) apiAction {
	vhost := vhostFilter(fs)
	path := func(*apiRequest) string {
		return strings.TrimSuffix(apiPath("exchanges", *vhost), "/") + columnsOf[listedExchange]()
	}
	return listing(fs, path, []any{"VHOST", "NAME", "TYPE", "FEATURES", "POLICY", "ARGUMENTS"}, func(x listedExchange) []any {
		features := "transient"
		if x.Durable {
			features = "durable"
		}
		if x.AutoDelete {
			features += ",auto-delete"
		}
		if x.Internal {
			features += ",internal"
		}
		name := cmp.Or(x.Name, access.DefaultExchange)
		return []any{word(x.Vhost), word(name), word(x.Type), features, word(cmp.Or(x.Policy, "-")), cmp.Or(tableText(x.Arguments), "-")}
	})
}

func connectionCommand() Command {
	return apiGroup("connection", "list and close client connections", access.TagManagement, func() []apiCall {
		return []apiCall{{
			name: "connection list", summary: "list client connections", define: listConnections,
			about: "Lists the connections of all protocols on all reachable nodes. CLIENT is the AMQP connection name or\n" +
				"the client ID. Users without the monitoring tag see only their own connections.",
		}, {
			name: "connection close", arguments: "PEER", summary: "close a client connection", define: closeConnection,
			about: "Closes the connection from PEER, as 'connection list' shows it, on any node. Its unacknowledged messages\n" +
				"are requeued. Only administrators can close the connections of other users.",
		}}
	})
}

type listedConnection struct {
	Vhost       string `json:"vhost"`
	Name        string `json:"name"`
	Node        string `json:"node"`
	User        string `json:"user"`
	Protocol    string `json:"protocol"`
	PeerHost    string `json:"peer_host"`
	PeerPort    int    `json:"peer_port"`
	TLS         bool   `json:"ssl"`
	State       string `json:"state"`
	Channels    int    `json:"channels"`
	ConnectedAt int64  `json:"connected_at"`
	Client      string `json:"user_provided_name"`
}

func (c listedConnection) peer() string {
	return net.JoinHostPort(c.PeerHost, strconv.Itoa(c.PeerPort))
}

func listConnections(fs *flag.FlagSet) apiAction {
	vhost := vhostFilter(fs)
	path := func(*apiRequest) string {
		if *vhost == "" {
			return apiPath("connections") + columnsOf[listedConnection]()
		}
		return apiPath("vhosts", *vhost, "connections") + columnsOf[listedConnection]()
	}
	heading := []any{"VHOST", "PEER", "NODE", "USER", "PROTOCOL", "TLS", "STATE", "CHANNELS", "CLIENT"}
	list := listing(fs, path, heading, func(c listedConnection) []any {
		return []any{word(c.Vhost), word(c.peer()), word(c.Node), word(cmp.Or(c.User, "-")), c.Protocol, c.TLS, c.State, c.Channels, word(cmp.Or(c.Client, "-"))}
	})
	return func(r *apiRequest) error {
		err := list(r)
		if err == nil {
			r.warnOfUnreachableNodes()
		}
		return err
	}
}

// warnOfUnreachableNodes names the nodes whose connections the API omits without notice.
func (r *apiRequest) warnOfUnreachableNodes() {
	var nodes []nodeSummary
	answer, err := r.send(http.MethodGet, apiPath("nodes")+"?columns=name,running", nil)
	if err != nil || decode(answer, &nodes) != nil {
		return // listing nodes requires the monitoring tag
	}
	for _, n := range nodes {
		if !n.Running {
			fmt.Fprintf(r.Stderr, "warning: node %s is unreachable, so its connections are not listed\n", word(n.Name))
		}
	}
}
