package stats

import (
	"context"
	"encoding/json"
	"errors"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// followedQuestion asks for Catalog.Followed.
type followedQuestion struct{ Topics []topic.ID }

// Spread is the topic.Spread of a cluster node. A node that does not catch up with a change is
// reported as a problem.
func (st *Stats) Spread(ctx context.Context, seq uint64, topics []topic.ID) (isEverywhere bool) {
	question, _ := json.Marshal(Question{Followed: &followedQuestion{topics}}) // the request has only numbers
	followed := func(ctx context.Context, node string) (uint64, error) {
		r := Report{Name: node}
		if err := st.askNode(ctx, question, &r); err != nil {
			return 0, err
		} else if r.Followed == nil {
			return 0, errors.New("the response has no position")
		}
		return *r.Followed, nil
	}
	var isLate atomic.Bool
	access.OtherNodes{Live: st.liveOthers, Version: followed}.Await(ctx, seq, time.AfterFunc, func(node string, why error) {
		isLate.Store(true)
		if ctx.Err() == nil { // nothing is reported if the change's author has disconnected
			st.Topics.NoteIncident(topic.IncidentSchemaLate, "", node, 1, nil)
		}
	})
	return !isLate.Load()
}
