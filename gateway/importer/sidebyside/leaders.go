package sidebyside

import (
	"context"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

const (
	// leaderChecks is how many healthy quorum queues a scan checks again. Each check needs a request.
	leaderChecks = 4
	// leaderCheckEvery is the minimum interval between two checks of a healthy queue.
	leaderCheckEvery = 2 * time.Second
)

// leaderCheck is the last result for a quorum queue. The zero value makes the next scan check it.
type leaderCheck struct {
	at       time.Time
	isFailed bool
}

// checkLeaders marks the quorum queues whose replicas have crashed on running nodes. It checks new
// and failed queues immediately, and the others in rotation.
func (s *session) checkLeaders(ctx context.Context, source *view) {
	checks := map[string]leaderCheck{}
	var names, due []string
	for name, q := range source.queues {
		class := source.classes[name]
		if class != shared && class != relay || !source.nodes.CanAskReplicas(q.Type, source.placements[name]) {
			continue
		}
		switch checks[name] = s.leaders[name]; {
		case checks[name].at.IsZero(), checks[name].isFailed:
			names = append(names, name)
		case time.Since(checks[name].at) > leaderCheckEvery:
			due = append(due, name)
		}
	}
	slices.SortFunc(due, func(a, b string) int { return checks[a].at.Compare(checks[b].at) })
	names = append(names, due[:min(len(due), leaderChecks)]...)
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	results := make([]leaderCheck, len(names))
	logstore.InParallel(nil, leaderChecks, len(names), func(i int) {
		results[i] = checks[names[i]]
		if ctx.Err() != nil { // the queue will be checked next time
			return
		}
		results[i].at = time.Now()
		if has, err := s.There.Cluster.HasLeader(ctx, s.name, names[i]); err == nil { // an error must not stop forwarding
			results[i].isFailed = !has
		}
	})
	for i, name := range names {
		checks[name] = results[i]
		if results[i].isFailed {
			source.placements[name] = source.placements[name].WithoutLeader()
		}
	}
	s.leaders = checks
}
