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
	// settleLimit is how long a node stays unready because of other nodes' copies and links.
	settleLimit = time.Minute
	// absentAfter is after how much silence a member is not waited for.
	absentAfter = 2 * time.Second
)

var errSettling = errors.New("this node serves clients, but the cluster cannot tolerate stopping " +
	"another node yet; 'polylog cluster status' says why")

// settle keeps a node that has joined unready until the next node may stop, because a rolling
// update goes on as soon as it is ready. It is done once: a later failure of another node must not
// take this one out of a load balancer.
func (g *Gateway) settle(ctx context.Context) {
	for began := time.Now(); ; {
		cuts, known := g.node.CutLinks() // it comes first, so that the status counts these cuts
		st := g.node.Status(ctx)
		own, others := stillSettling(&st, cuts)
		others = others || !known
		if !own && (!others || time.Since(began) > settleLimit) {
			if others {
				g.log.Warn("this node is ready, although the cluster cannot tolerate stopping another node",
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

// stillSettling reports what keeps the cluster from tolerating a stop: this node's replica and
// links (own), or those of other nodes (others).
func stillSettling(st *cluster.Status, cuts [][2]string) (own, others bool) {
	if st.Tolerates.Failures > 0 {
		return false, false
	}
	own, others = st.Order.Error != "", len(st.Members) >= 3 && st.Order.Copies >= 3
	lacksLink := func(node string) bool {
		return slices.ContainsFunc(cuts, func(ends [2]string) bool { return slices.Contains(ends[:], node) })
	}
	hasMiddle := false // without a node that has all its links, none might ever become ready
	for _, m := range st.Members {
		switch {
		case m.Name == st.Node:
			own = own || slices.Contains(st.Order.Behind, m.Server)
		case lacksLink(m.Name): // it runs, although it may seem silent from here
		case !m.Live || m.SilentMillis >= absentAfter.Milliseconds():
			others = false
		default:
			hasMiddle = true
		}
	}
	return own || others && hasMiddle && lacksLink(st.Node), others
}
