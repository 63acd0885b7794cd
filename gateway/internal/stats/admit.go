package stats

import (
	"context"
	"fmt"

	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

// Admit refuses a new connection or channel that would exceed a limit of its vhost or user. here is
// what this node has, with the new one. Other nodes are asked only if a limit is set and this node
// alone stays within it.
func (st *Stats) Admit(ctx context.Context, c *stream.Client, isChannel bool, here stream.Counts) error {
	var elsewhere *stream.Counts
	check := func(h policy.Holder, limit string, count func(stream.Counts) int) error {
		most, isSet := st.Policies().Limit(h, limit)
		if !isSet {
			return nil
		}
		n := int64(count(here))
		if n <= most {
			if elsewhere == nil {
				elsewhere = new(st.CountOnOtherNodes(ctx, c.User, c.Vhost))
			}
			n += int64(count(*elsewhere))
		}
		if n > most {
			return fmt.Errorf("the limit %s (%d) of %s '%s' is reached", limit, most, h.Title(), h.Name)
		}
		return nil
	}
	user := policy.Holder{Name: c.User, IsUser: true}
	if isChannel {
		return check(user, policy.MaxChannels, func(n stream.Counts) int { return n.UserChannels })
	}
	if err := check(policy.Holder{Name: c.Vhost}, policy.MaxConnections, func(n stream.Counts) int { return n.VhostConnections }); err != nil {
		return err
	}
	return check(user, policy.MaxConnections, func(n stream.Counts) int { return n.UserConnections })
}
