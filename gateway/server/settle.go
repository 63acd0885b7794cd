package server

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
	// settleLimit limits how long a node stays unready because of other nodes' replicas and links.
	settleLimit = time.Minute
	// absentAfter is how long a member may be silent before this node stops waiting for it.
	absentAfter = 2 * time.Second
)

var errSettling = errors.New("this node serves clients, but the cluster cannot tolerate stopping " +
	"another node yet; 'polylog cluster status' says why")

// settle keeps a newly joined node unready until the cluster can tolerate stopping the next node,
// because a rolling update continues as soon as this node is ready. It runs only once, because a
// later failure of another node must not remove this node from a load balancer.
func (g *Gateway) settle(ctx context.Context) {
	for began := time.Now(); ; {
		cuts, known := g.node.CutLinks() // query the links first, so that the status includes these broken links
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

// stillSettling reports why the cluster cannot yet tolerate stopping a node. own concerns this
// node's replica and links, and others those of the other nodes.
func stillSettling(st *cluster.Status, cuts [][2]string) (own, others bool) {
	if st.Tolerates.Failures > 0 {
		return false, false
	}
	own, others = st.Order.Error != "", len(st.Members) >= 3 && st.Order.Copies >= 3
	lacksLink := func(node string) bool {
		return slices.ContainsFunc(cuts, func(ends [2]string) bool { return slices.Contains(ends[:], node) })
	}
	hasMiddle := false // unless some node has all its links, no node might ever become ready
	for _, m := range st.Members {
		switch {
		case m.Name == st.Node:
			own = own || slices.Contains(st.Order.Behind, m.Server)
		case lacksLink(m.Name): // the member is running, although it may seem silent from here
		case !m.Live || m.SilentMillis >= absentAfter.Milliseconds():
			others = false
		default:
			hasMiddle = true
		}
	}
	return own || others && hasMiddle && lacksLink(st.Node), others
}
