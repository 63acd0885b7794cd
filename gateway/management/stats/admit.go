package stats

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

// Admit refuses a new connection or channel that would exceed a limit of its vhost or user. here is
// this node's count, including the new one. Other nodes are asked only if a limit is set and this
// node alone stays within it. It also refuses a connection whose SoleID a client of another node
// holds.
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
	checkUser := func(limit string, count func(stream.Counts) int) (err error) {
		for _, name := range namesOf(c) {
			err = cmp.Or(err, check(policy.Holder{Name: name, IsUser: true}, limit, count))
		}
		return err
	}
	if isChannel {
		return checkUser(policy.MaxChannels, func(n stream.Counts) int { return n.UserChannels })
	}
	if err := check(policy.Holder{Name: c.Vhost}, policy.MaxConnections, func(n stream.Counts) int { return n.VhostConnections }); err != nil {
		return err
	}
	if err := checkUser(policy.MaxConnections, func(n stream.Counts) int { return n.UserConnections }); err != nil {
		return err
	}
	return st.contestID(ctx, c)
}

// namesOf returns all names of a client's user.
func namesOf(c *stream.Client) []string {
	if c.Aliases == nil {
		return []string{c.User}
	}
	return append(c.Aliases(), c.User)
}

// soleID is the exclusive id that a new connection requests.
type soleID struct{ User, Vhost, ID string }

// contestID asks the other nodes whether one of their clients holds an id. This node has already
// granted the id, so at most one of two concurrent clients gets it. A node that does not respond
// counts as having no clients.
func (st *Stats) contestID(ctx context.Context, c *stream.Client) error {
	if c.SoleID == "" {
		return nil
	}
	reports := st.askOthers(ctx, Question{ContestID: &soleID{c.User, c.Vhost, c.SoleID}})()
	if slices.ContainsFunc(reports, func(r Report) bool { return r.KeepsID }) {
		return stream.ErrIDInUse
	}
	return nil
}
