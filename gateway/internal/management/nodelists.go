package management

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"

	"github.com/polylog-broker/polylog/gateway/internal/api"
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

// gather merges the parts of the nodes. A node that is silent adds nothing.
func (c *reader) gather(q listQuestion) (api.Selection, error) {
	others, asked := c.Stats.askOthers(c.Ctx, question{List: &q}), c.Stats.callOf(&q)
	s, err := asked.SelectRows(c.Stats.partOf(&q))
	reports := others()
	if err != nil {
		return s, err
	}
	for _, r := range reports {
		if r.List.Refusal != "" {
			return s, api.BadRequest("node '%s': %s", r.name, r.List.Refusal)
		}
		s.Rows, s.Total, s.Filtered = append(s.Rows, r.List.Rows...), s.Total+r.List.Total, s.Filtered+r.List.Filtered
	}
	slices.SortFunc(s.Rows, asked.Order())
	return s, nil
}

// gatherOne returns the only member of a list.
func (c *reader) gatherOne(kind string, of clientFilter) (any, error) {
	s, err := c.gather(listQuestion{kind, of, url.Values{"columns": c.Query["columns"]}})
	if err != nil {
		return nil, err
	}
	if len(s.Rows) != 1 {
		return nil, api.ErrNotFound
	}
	return s.Value(s.Rows[0])
}

// callOf returns a call that has the parameters of a question, and no caller.
func (a *Stats) callOf(q *listQuestion) *api.Call {
	return &api.Call{Broker: a.Broker, Ctx: context.Background(), Query: q.Query}
}

func (a *Stats) partOf(q *listQuestion) api.Indexed {
	switch q.Kind {
	case connectionList:
		return a.connectionsHere(q.Of)
	case channelList:
		return a.channelsHere(q.Of)
	case consumerList:
		return a.consumersHere(q.Of)
	}
	return api.Indexed{} // a later release has asked
}

func (a *Stats) answerList(q *listQuestion) api.Selection {
	s, err := a.callOf(q).SelectRows(a.partOf(q))
	if err != nil {
		return api.Selection{Refusal: err.Error()}
	}
	return s
}

// encode describes the rows for another node.
func encode(s *api.Selection) {
	size := 0
	for i := range s.Rows {
		v, err := s.Value(s.Rows[i])
		if err == nil {
			s.Rows[i].JSON, err = json.Marshal(v)
		}
		if size += len(s.Rows[i].JSON) + len(s.Rows[i].Name); size > partMax {
			err = fmt.Errorf("its part of the list has more than %d MiB; ask for an earlier page, a name or fewer columns", partMax>>20)
		}
		if err != nil {
			*s = api.Selection{Refusal: err.Error()}
			return
		}
	}
}
