package polylog

import (
	"cmp"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// servicesShown limits the queues, and the groups, in the answer to showPairing.
const servicesShown = 200

// pairingProgress shows how far the services of an exchange have switched to Kafka.
type pairingProgress struct {
	Pairing  *exchange.Pairing `json:"pairing,omitempty"`
	Problem  string            `json:"problem,omitempty"`
	Topics   []connectedTopic  `json:"topics"`
	Services []*service        `json:"services"`
	Omitted  int               `json:"omitted,omitempty"` // queues and groups beyond servicesShown
}

// connectedTopic is a topic that is, or should be, connected to the exchange.
type connectedTopic struct {
	Name    string `json:"name"`
	Bound   bool   `json:"bound"`
	Routed  bool   `json:"routed"`
	Problem string `json:"problem,omitempty"`
}

// service is a queue, or a group with the queues that are cut over to it.
type service struct {
	Queues  []string  `json:"queues,omitempty"`
	Ready   int64     `json:"ready"`
	Group   *GroupLag `json:"group,omitempty"`
	Topics  []string  `json:"topics,omitempty"`  // the topics that the group reads
	Lacking []string  `json:"lacking,omitempty"` // paired topics that the cutover should include
}

// showPairing also serves an exchange whose topics were connected by hand.
func (c *call) showPairing() (any, error) {
	name, shown := c.ExchangeName("exchange"), &pairingProgress{Topics: []connectedTopic{}, Services: []*service{}}
	for _, p := range c.Router.Pairings(c.Vhost) {
		if p.Exchange == name {
			shown.Pairing = &p
		}
	}
	if _, err := c.Router.Exchange(c.Vhost, name); err != nil && shown.Pairing == nil {
		return nil, err
	}
	bound, problems := map[string]bool{}, map[string]string{}
	for _, b := range c.Router.BindingsFrom(c.Vhost, name) {
		bound[b.Destination] = bound[b.Destination] || !b.ToExchange
	}
	c.Router.PairingProblems(c.Vhost, func(of string, t *topic.Topic, cause string) {
		if of == name && t == nil {
			shown.Problem = cause
		} else if of == name {
			problems[t.Name] = cause
		}
	})
	visible, err := c.QueuesOf(c.Principal)
	var queues []*topic.Topic
	readable := map[topic.ID]*topic.Topic{}
	for _, t := range visible {
		routed := t.IsRouted() && t.Config[topic.ConfigRouteExchange] == name
		if t.IsDeclared() && bound[t.Name] {
			queues = append(queues, t)
		} else if !t.IsDeclared() && (bound[t.Name] || routed || problems[t.Name] != "") {
			shown.Topics, readable[t.ID] = append(shown.Topics, connectedTopic{t.Name, bound[t.Name], routed, problems[t.Name]}), t
		}
		if bound[t.Name] && t.MovedTo != "" {
			readable[t.ID] = t
		}
	}
	if err != nil || len(readable) == 0 && shown.Pairing == nil {
		return shown, err
	}
	byGroup, err := c.addGroupServices(shown, readable)
	c.addQueueServices(shown, queues, byGroup)
	return shown, err
}

func (c *call) addGroupServices(shown *pairingProgress, topics map[topic.ID]*topic.Topic) (map[string]*service, error) {
	groups, err := c.groups()
	byName := map[string]*service{}
	for _, g := range groups {
		s := &service{Group: &GroupLag{Name: g.Name, Members: len(g.Members)}}
		for _, id := range c.topicsOf(&g) {
			t := topics[id]
			if t == nil {
				continue
			}
			if p := c.progress(&g, t); !p.RolledBack {
				s.Topics, s.Group.Lag, s.Group.Missed = append(s.Topics, t.Name), s.Group.Lag+p.Lag, s.Group.Missed+p.Missed
			}
		}
		slices.Sort(s.Topics)
		if s.Topics != nil && len(byName) >= servicesShown {
			shown.Omitted++
		} else if s.Topics != nil {
			shown.Services, byName[g.Name] = append(shown.Services, s), s
		}
	}
	return byName, err
}

func (c *call) addQueueServices(shown *pairingProgress, queues []*topic.Topic, byGroup map[string]*service) {
	shown.Omitted += max(len(queues)-servicesShown, 0)
	for _, t := range queues[:min(len(queues), servicesShown)] {
		group, listed := c.Queues.CutoverOf(t)
		s := byGroup[cmp.Or(group, t.MovedTo)]
		if s == nil {
			s = &service{}
			shown.Services = append(shown.Services, s)
		}
		s.Queues = append(s.Queues, t.Name)
		if q, err := c.Queues.Find(t.Namespace, t.Name, t.Owner); err == nil && t.HasBacklog() {
			ready, _ := q.Ready() // a deleted queue has none
			s.Ready += int64(ready)
		}
		if group == "" {
			continue
		}
		paired, _ := c.Router.PairedTopicsFor(t)
		for _, each := range paired {
			isKnown := slices.Contains(listed, each.Name) || slices.Contains(s.Lacking, each.Name)
			if !isKnown && each.WarnsOfRoutes() && c.Principal.May(access.Describe, access.Topic(each)) {
				s.Lacking = append(s.Lacking, each.Name)
			}
		}
	}
}
