package management

import (
	"errors"
	"net/http"
	"slices"

	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/gateway/internal/topicapi"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func (c *call) listGroups() (any, error) {
	var l list
	for _, p := range c.visible() {
		inventory := topicapi.NewInventory(c.ctx, c.views(), p)
		all, err := inventory.Groups()
		if err != nil {
			return nil, err
		}
		for i := range all {
			l = append(l, item{p.Vhost(), all[i].Name, func() (object, error) {
				g, topics := inventory.DescribeGroup(&all[i]), []string{}
				for _, progress := range g.Topics {
					topics = append(topics, progress.Topic)
				}
				return object{"vhost": p.Vhost(), "name": g.Name, "type": g.Type, "members": len(g.Members), "lag": g.Lag(), "topics": topics}, nil
			}})
		}
	}
	return l, nil
}

// groupName names a group in a question to other nodes.
type groupName struct{ Vhost, Name string }

// coordinated is what only a group's coordinator knows. The partitions go by Kafka's names.
type coordinated struct {
	State   string
	Members []topicapi.Member
}

// getGroup adds the state and the members' partitions to what the log has, if the coordinator answers.
func (c *call) getGroup() (any, error) {
	answer, err := describing(topicapi.ShowGroup)(c)
	g, ok := answer.(topicapi.Group)
	if err != nil || !ok {
		return answer, err
	}
	for _, r := range c.ask(question{DescribeGroup: &groupName{c.vhost, g.Name}}) {
		if r.Group == nil {
			continue
		}
		g.State, g.Members = r.Group.State, orEmpty(r.Group.Members)
		for i, m := range g.Members {
			visible := map[string][]int32{} // g.Topics has only those that the caller may see
			for _, p := range g.Topics {
				if numbers := m.Partitions[topic.KafkaName(p.Topic)]; len(numbers) > 0 {
					visible[p.Topic] = slices.Sorted(slices.Values(numbers))
				}
			}
			g.Members[i].Partitions = visible
		}
	}
	return g, nil
}

// describeOwnGroup returns nil if another node coordinates the group.
func (a *API) describeOwnGroup(g *groupName) *coordinated {
	d, err := a.Groups.Describe(g.Vhost, g.Name)
	if err != nil {
		return nil
	}
	known := &coordinated{State: d.State.String()}
	for _, m := range d.Members {
		known.Members = append(known.Members, topicapi.Member{ClientID: m.ClientID, Host: m.Host, Partitions: d.Partitions(&m)})
	}
	return known
}

// outcome is how a call has ended on another node. Status is 0 for success.
type outcome struct {
	Status int
	Reason string
}

// deleteGroup asks all nodes, because only the group's coordinator knows of clients that are joining.
func (c *call) deleteGroup() (any, error) {
	g := &groupName{c.vhost, c.path["group"]}
	if _, err := c.Groups.Memberless(g.Vhost, g.Name); err != nil { // this error names the members
		return nil, httpcall.WithStatus(err, statusOfGroup)
	}
	for _, r := range c.ask(question{DeleteGroup: g}) {
		if o := r.Deletion; o != nil && o.Status != 0 {
			return nil, httpcall.Refuse(o.Status, "%s", o.Reason)
		} else if o != nil {
			c.logChange("deleted the group", g.Name)
			return noContent, nil
		}
	}
	return nil, errors.New("the group's coordinator did not answer; the call can be repeated")
}

// deleteOwnGroup returns nil if another node coordinates the group.
func (a *API) deleteOwnGroup(g *groupName) *outcome {
	switch err := a.Groups.Delete(g.Vhost, g.Name); {
	case err == nil:
		return &outcome{}
	case errors.As(err, new(*group.NotCoordinatorError)):
		return nil
	default:
		return &outcome{statusOfGroup(err), err.Error()}
	}
}

func statusOfGroup(err error) int {
	switch {
	case httpcall.IsAny(err, new(*group.NotFoundError), new(*group.InvalidGroupError)):
		return http.StatusNotFound
	case httpcall.IsAny(err, new(*group.NonEmptyGroupError)):
		return http.StatusConflict
	}
	return http.StatusServiceUnavailable
}
