package rabbitnodes

import (
	"encoding/json"
	"fmt"
	"slices"
)

// PlacementColumns names the fields of Placement for the API's parameter columns.
const PlacementColumns = "state,node,leader,members,online,slave_nodes"

// Placement is the part of a listed queue that says where it runs. Read it with disable_stats,
// because the statistics keep showing the state from before an outage.
type Placement struct {
	State, Node     string
	Leader          json.RawMessage // null without a leader, and absent if the version omits it
	Members, Online nodeNames
	Mirrors         nodeNames `json:"slave_nodes"`
}

// nodeNames also accepts the empty string, which RabbitMQ writes for an unknown value.
type nodeNames []string

func (n *nodeNames) UnmarshalJSON(text []byte) error {
	if text[0] != '[' {
		return nil
	}
	return json.Unmarshal(text, (*[]string)(n))
}

// Outage returns why a queue is unavailable, or "".
func (ns Nodes) Outage(queueType string, p Placement) string {
	isStopped := slices.Contains([]string{"down", "stopped", "crashed", "minority"}, p.State)
	switch {
	case len(ns) == 0:
	case queueType == "quorum":
		hasNoLeader := string(p.Leader) == "null" || string(p.Leader) == `""`
		if isStopped || hasNoLeader || len(p.Members) > 0 && 2*ns.onlineMembers(p) <= len(p.Members) {
			return "the queue has no leader or no majority at the source; start its nodes or replicas"
		}
	case !ns.IsCluster() && (p.Node == "" || p.Node == ns[0].Name): // AMQP reports this failure
	case isStopped, queueType != "stream" && ns.IsDown(p.Node):
		return fmt.Sprintf("the queue is unavailable on the source's node '%.255s'; start that node", p.Node)
	}
	return ""
}

// HasOfflineMember reports whether a replica of a quorum queue is down.
func (ns Nodes) HasOfflineMember(p Placement) bool { return ns.onlineMembers(p) < len(p.Members) }

func (ns Nodes) onlineMembers(p Placement) (n int) {
	for _, name := range p.Members {
		if !ns.IsDown(name) && (p.Online == nil || slices.Contains(p.Online, name)) {
			n++
		}
	}
	return n
}
