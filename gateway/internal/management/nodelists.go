package management

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
)

// Connections, channels and consumers are known only to their node. Each node filters and sorts its
// own, and sends those up to the end of the page. The asked node merges them (decision 82).

// The lists that each node has a part of.
const (
	connectionList = "connections"
	channelList    = "channels"
	consumerList   = "consumers"
)

// partMax bounds the bytes of the descriptions that one node sends to another.
const partMax = 32 << 20

// listQuestion asks a node for its part of a list.
type listQuestion struct {
	Kind  string
	Of    clientFilter
	Query url.Values
}

// listOfNodes returns the route of a list.
func listOfNodes(kind string) func(*call) (any, error) {
	return func(c *call) (any, error) {
		if user := c.path["user"]; user != "" && user != c.by() {
			if err := c.table.AllowTag(c.caller.Identity, monitor); err != nil {
				return nil, err
			}
		}
		return c.gather(listQuestion{kind, c.clientFilter(monitor), c.query})
	}
}

// gather merges the parts of the nodes. A node that is silent adds nothing.
func (c *call) gather(q listQuestion) (selection, error) {
	others, asked := c.askOthers(c.ctx, question{List: &q}), c.callOf(&q)
	s, err := asked.selectRows(asked.partOf(&q))
	reports := others()
	if err != nil {
		return s, err
	}
	for _, r := range reports {
		if r.List.Refusal != "" {
			return s, badRequest("node '%s': %s", r.name, r.List.Refusal)
		}
		s.Rows, s.Total, s.Filtered = append(s.Rows, r.List.Rows...), s.Total+r.List.Total, s.Filtered+r.List.Filtered
	}
	slices.SortFunc(s.Rows, asked.order())
	return s, nil
}

// gatherOne returns the only member of a list.
func (c *call) gatherOne(kind string, of clientFilter) (any, error) {
	s, err := c.gather(listQuestion{kind, of, url.Values{"columns": c.query["columns"]}})
	if err != nil {
		return nil, err
	}
	if len(s.Rows) != 1 {
		return nil, errNotFound
	}
	return s.value(s.Rows[0])
}

// callOf returns a call that has the parameters of a question, and no caller.
func (a *API) callOf(q *listQuestion) *call {
	return &call{API: a, ctx: context.Background(), query: q.Query}
}

func (a *API) partOf(q *listQuestion) indexed {
	switch q.Kind {
	case connectionList:
		return a.connectionsHere(q.Of)
	case channelList:
		return a.channelsHere(q.Of)
	case consumerList:
		return a.consumersHere(q.Of)
	}
	return indexed{} // a later release has asked
}

func (a *API) answerList(q *listQuestion) selection {
	s, err := a.callOf(q).selectRows(a.partOf(q))
	if err != nil {
		return selection{Refusal: err.Error()}
	}
	return s
}

// encode describes the rows for another node.
func (s *selection) encode() {
	size := 0
	for i := range s.Rows {
		v, err := s.value(s.Rows[i])
		if err == nil {
			s.Rows[i].JSON, err = json.Marshal(v)
		}
		if size += len(s.Rows[i].JSON) + len(s.Rows[i].Name); size > partMax {
			err = fmt.Errorf("its part of the list has more than %d MiB; ask for an earlier page, a name or fewer columns", partMax>>20)
		}
		if err != nil {
			*s = selection{Refusal: err.Error()}
			return
		}
	}
}
