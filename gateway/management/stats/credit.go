package stats

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// creditWait bounds the wait for a queue that is dispatching, because a node serves one request at
// a time.
const creditWait = 100 * time.Millisecond

// CreditOn returns the credit of a queue's consumers on some other nodes. An unresponsive node has
// no credit. A node of a release that does not report credit counts as 1, so that its consumers do
// not starve.
func (st *Stats) CreditOn(ctx context.Context, nodes []string, id topic.ID) []queue.Credit {
	if st.Cluster.Others == nil {
		return nil
	}
	// Without AccessVersion, an older node would describe itself, which costs more.
	question, _ := json.Marshal(Question{Credit: &id, AccessVersion: true}) // it cannot fail
	all, isLive := make([][]queue.Credit, len(nodes)), st.Cluster.Others()
	var asking sync.WaitGroup
	for i, node := range nodes {
		asking.Go(func() {
			switch r := (Report{Name: node}); {
			case !isLive[node] || st.askNode(ctx, question, &r) != nil:
			case r.Credit == nil:
				all[i] = []queue.Credit{{Messages: 1}}
			default:
				all[i] = r.Credit
			}
		})
	}
	asking.Wait()
	return slices.Concat(all...)
}

// creditHere returns the credit of this node's consumers. It never returns nil, which would look
// like an older release.
func (st *Stats) creditHere(id topic.ID) []queue.Credit {
	ctx, cancel := context.WithTimeout(context.Background(), creditWait)
	defer cancel()
	credit, _ := st.Queues.Credit(ctx, id) // an error means no credit, and the link asks again
	return append([]queue.Credit{}, credit...)
}
