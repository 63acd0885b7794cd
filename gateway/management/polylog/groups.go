package polylog

import (
	"errors"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func (c *call) listGroups() (any, error) {
	var l api.List
	for _, p := range c.Visible() {
		within, growths := c.as(p), c.Stats.FallingBehind(p.Vhost())
		find := within.groups
		if c.Query.Get("behind") == "true" {
			find = func() ([]group.Summary, error) { return within.groupsAmong(growths) }
		}
		all, err := find()
		if err != nil {
			return nil, err
		}
		if c.Query.Get("failed") == "true" {
			all = slices.DeleteFunc(all, func(g group.Summary) bool {
				return g.Type != group.Share || failuresOf(within.describeGroup(&g)) == nil
			})
		}
		for i := range all {
			l = append(l, api.Item{Vhost: p.Vhost(), Name: all[i].Name, Describe: func() (object, error) {
				g, topics := within.describeGroup(&all[i]), []string{}
				for _, progress := range g.Topics {
					topics = append(topics, progress.Topic)
				}
				o := object{"vhost": p.Vhost(), "name": g.Name, "type": g.Type, "members": len(g.Members), "lag": g.Lag(), "topics": topics}
				if missed := g.Missed(); missed > 0 {
					o["missed"] = missed
				}
				if failures := failuresOf(g); failures != nil {
					o["failures"] = failures
				}
				if len(g.Topics) > 0 && !slices.ContainsFunc(g.Topics, func(p Progress) bool { return !p.RolledBack }) {
					o["rolled_back"] = true
				}
				if rate := growths[g.Name]; rate > 0 && within.seesTopicsOf(&all[i]) {
					o["behind_rate"] = rate
				}
				return o, nil
			}})
		}
	}
	return l, nil
}

// TopicFailures counts the records of a topic that have failed in a share group.
type TopicFailures struct {
	Topic string `json:"topic"`
	queue.ShareFailures
}

// failuresOf omits a queue's own share group, whose failures are those of the queue.
func failuresOf(g Group) (all []TopicFailures) {
	for _, p := range g.Topics {
		if p.ShareFailures != (queue.ShareFailures{}) && !p.Competes {
			all = append(all, TopicFailures{p.Topic, p.ShareFailures})
		}
	}
	return all
}

// groupsAmong returns the named groups whose samples the caller may see. It reads no other group,
// so the overview's cost does not depend on the number of groups.
func (c *call) groupsAmong(names map[string]float64) ([]group.Summary, error) {
	all, err := c.Groups.SummariesOf(c.Vhost, slices.Sorted(maps.Keys(names)))
	return slices.DeleteFunc(all, func(g group.Summary) bool {
		return !c.Principal.May(access.Describe, access.Group(g.Name)) || !c.seesTopicsOf(&g)
	}), err
}

// seesTopicsOf reports whether the caller may see all topics of a group. A group's samples sum them
// all, and would otherwise reveal the traffic in the others.
func (c *call) seesTopicsOf(g *group.Summary) bool {
	return !slices.ContainsFunc(c.topicsOf(g), func(id topic.ID) bool {
		t, err := c.Topics.FindID(id)
		return err == nil && !c.Principal.May(access.Describe, access.Topic(t))
	})
}

func (c *call) showGroupHistory() (any, error) {
	g, err := c.Groups.Summary(c.Vhost, c.Path["group"])
	if err != nil {
		return nil, err
	}
	if !c.seesTopicsOf(&g) {
		return stats.GroupHistory{StepMillis: stats.SampleStep.Milliseconds(), Lag: []int64{}}, nil
	}
	return c.Stats.HistoryOfGroup(stats.GroupName{Vhost: c.Vhost, Name: g.Name}), nil
}

// getGroup returns a group as stored in the log. If the coordinator responds, it adds the group's
// state and the members' partitions.
func (c *call) getGroup() (any, error) {
	answer, err := strict(plain((*call).showGroup))(c)
	g, ok := answer.(Group)
	if err != nil || !ok {
		return answer, err
	}
	for _, r := range c.Ask(stats.Question{DescribeGroup: &stats.GroupName{Vhost: c.Vhost, Name: g.Name}}) {
		if r.Group == nil {
			continue
		}
		g.State, g.Members = r.Group.State, api.OrEmpty(r.Group.Members)
		for i, m := range g.Members {
			visible := map[string][]int32{} // g.Topics has only the topics that the caller may see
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

// deleteGroup asks all nodes, because only the group's coordinator knows of clients that are
// joining.
func (c *call) deleteGroup() (any, error) {
	g := &stats.GroupName{Vhost: c.Vhost, Name: c.Path["group"]}
	if _, err := c.Groups.Memberless(g.Vhost, g.Name); err != nil { // this error names the members
		return nil, err
	}
	return c.Guard(func() ([]api.Effect, error) { return c.effectsOfGroupDeletion(g.Name) }, func() (api.Reply, error) { return c.askToDelete(g) })
}

func (c *call) askToDelete(g *stats.GroupName) (api.Reply, error) {
	for _, r := range c.Ask(stats.Question{DeleteGroup: g}) {
		if o := r.Deletion; o != nil && o.Status != 0 {
			return api.Reply{}, httpcall.Refuse(o.Status, "%s", o.Reason)
		} else if o != nil {
			c.LogChange("deleted the group", g.Name)
			c.ForgetMisses(g.Vhost, g.Name, topic.ID{})
			return api.NoContent, nil
		}
	}
	return api.Reply{}, errors.New("the group's coordinator did not answer; the call can be repeated")
}
