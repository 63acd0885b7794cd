package stats

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/group"
)

// GroupName names a group in a request to other nodes.
type GroupName struct{ Vhost, Name string }

// coordinated holds the state that only a group's coordinator knows. Its partitions are keyed by
// Kafka's topic names.
type coordinated struct {
	State   string
	Members []Member
}

// describeOwnGroup describes a group that this node coordinates, or returns nil.
func (st *Stats) describeOwnGroup(g *GroupName) *coordinated {
	d, err := st.Groups.Describe(g.Vhost, g.Name)
	if err != nil {
		return nil
	}
	known := &coordinated{State: d.State.String()}
	for _, m := range d.Members {
		known.Members = append(known.Members, Member{ClientID: m.ClientID, Host: m.Host, Partitions: d.Partitions(&m)})
	}
	return known
}

// outcome is the result of a call on another node. Status is 0 for success.
type outcome struct {
	Status int
	Reason string
}

// catchUpWait is shorter than the requesting node's timeout.
const catchUpWait = 1500 * time.Millisecond

// deleteOwnGroup deletes a group that this node coordinates, or returns nil if another node does.
func (st *Stats) deleteOwnGroup(g *GroupName) *outcome {
	err := st.Groups.Delete(g.Vhost, g.Name)
	if errtype.Is[*group.NotFoundError](err) { // a reset on another node may just have created the group
		ctx, cancel := context.WithTimeout(context.Background(), catchUpWait)
		defer cancel()
		if st.Store.CatchUp(ctx) == nil {
			err = st.Groups.Delete(g.Vhost, g.Name)
		}
	}
	switch {
	case err == nil:
		return &outcome{}
	case errtype.Is[*group.NotCoordinatorError](err):
		return nil
	default:
		status, _ := api.StatusOf(err)
		return &outcome{status, err.Error()}
	}
}

type Member struct {
	ClientID   string             `json:"client_id"`
	Host       string             `json:"host"`
	Partitions map[string][]int32 `json:"partitions,omitempty"` // by topic; only the coordinator knows them
}
