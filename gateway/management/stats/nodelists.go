package stats

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"

	"github.com/polylog-broker/polylog/gateway/web/api"
)

// Connections, channels and consumers are known only to their node. Each node filters and sorts its
// own, and sends the rows up to the end of the page. The node that serves the request merges them
// (docs/internals/gateway.md).

// These are the lists of which each node has a part.
const (
	ConnectionList = "connections"
	ChannelList    = "channels"
	ConsumerList   = "consumers"
)

// partMax bounds the bytes of the descriptions that one node sends to another.
const partMax = 32 << 20

type ListQuestion struct {
	Kind  string
	Of    ClientFilter
	Query url.Values
}

// Gather merges the nodes' parts of a list. Unresponsive nodes are omitted.
func (c *Reader) Gather(q ListQuestion) (api.Selection, error) {
	others, asked := c.Stats.askOthers(c.Ctx, Question{List: &q}), c.Stats.callOf(&q)
	s, err := asked.SelectRows(c.Stats.partOf(&q))
	reports := others()
	if err != nil {
		return s, err
	}
	for _, r := range reports {
		if r.List.Refusal != "" {
			return s, api.BadRequest("node '%s': %s", r.Name, r.List.Refusal)
		}
		s.Rows, s.Total, s.Filtered = append(s.Rows, r.List.Rows...), s.Total+r.List.Total, s.Filtered+r.List.Filtered
	}
	slices.SortFunc(s.Rows, asked.Order())
	return s, nil
}

// GatherOne returns the only element of a list.
func (c *Reader) GatherOne(kind string, of ClientFilter) (any, error) {
	s, err := c.Gather(ListQuestion{kind, of, url.Values{"columns": c.Query["columns"]}})
	if err != nil {
		return nil, err
	}
	if len(s.Rows) != 1 {
		return nil, api.ErrNotFound
	}
	return s.Value(s.Rows[0])
}

// callOf returns a call that has the parameters of another node's request, and no caller.
func (st *Stats) callOf(q *ListQuestion) *api.Call {
	return &api.Call{Broker: st.Broker, Ctx: context.Background(), Query: q.Query}
}

func (st *Stats) partOf(q *ListQuestion) api.Indexed {
	switch q.Kind {
	case ConnectionList:
		return st.connectionsHere(q.Of)
	case ChannelList:
		return st.channelsHere(q.Of)
	case ConsumerList:
		return st.consumersHere(q.Of)
	}
	return api.Indexed{} // the request is from a newer release
}

func (st *Stats) answerList(q *ListQuestion) api.Selection {
	s, err := st.callOf(q).SelectRows(st.partOf(q))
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
			err = fmt.Errorf("the node's response exceeds %d MiB; ask for an earlier page, filter by name, or select fewer columns", partMax>>20)
		}
		if err != nil {
			*s = api.Selection{Refusal: err.Error()}
			return
		}
	}
}
