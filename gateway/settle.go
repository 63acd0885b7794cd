package gateway

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/cluster"
)

const (
	settleEvery = 100 * time.Millisecond
	// settleLimit is how long a node stays unready because of another node's copy of the order.
	settleLimit = time.Minute
	// absentAfter is after how much silence a member is not waited for.
	absentAfter = 2 * time.Second
)

var errSettling = errors.New("this node serves clients, but the cluster cannot bear the next stop yet; " +
	"'polylog cluster status' says why")

// settle keeps a node that has joined unready until the next node may stop, because a rolling
// update goes on as soon as it is ready. It is done once: a later failure of another node must not
// take this one out of a load balancer.
func (g *Gateway) settle(ctx context.Context) {
	for began := time.Now(); ; {
		st := g.node.Status(ctx)
		own, others := stillSettling(&st)
		if !own && (!others || time.Since(began) > settleLimit) {
			if others {
				g.log.Warn("this node is ready, although the cluster cannot bear the stop of another",
					zap.String("because", strings.Join(st.Tolerates.Reasons, "; ")))
			}
			g.settling.Store(false)
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(settleEvery):
		}
	}
}

// stillSettling reports whether the cluster could bear a stop if it were not for this node's copy
// of the order, or for other copies that are about to catch up.
func stillSettling(st *cluster.Status) (own, others bool) {
	if st.Tolerates.Failures > 0 {
		return false, false
	}
	own, others = st.Order.Error != "", len(st.Members) >= 3 && st.Order.Copies >= 3
	for _, m := range st.Members {
		if m.Name == st.Node {
			own = own || slices.Contains(st.Order.Behind, m.Server)
		} else if !m.Live || m.SilentMillis >= absentAfter.Milliseconds() {
			others = false
		}
	}
	return own, others
}
