package kafka

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Each request is authorized when it arrives. This file ends the things that outlast a request when
// their permission is revoked: the connection, a waiting fetch, and a group membership. A member
// that can still read some of its topics stays.

// membershipsMax bounds the members that a connection remembers. Clients normally have one. A
// forgotten member that loses its permission stays in its group until its session times out.
const membershipsMax = 64

type membership struct{ group, memberID string }

// reviews holds the state that a connection needs to recheck its permissions.
type reviews struct {
	planned atomic.Bool
	changed chan struct{} // signalled to wake a waiting fetch

	mu      sync.Mutex
	members map[membership]struct{}
}

// reviewSoon starts a review. It does not block, and may be called from any goroutine.
func (c *connection) reviewSoon() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.over && !c.reviews.planned.Swap(true) {
		c.work.Go(c.review)
	}
}

func (c *connection) review() {
	c.reviews.planned.Store(false)
	p := c.principal()
	err := p.Err()
	if p.Identity().Anonymous && !c.server.opts.Anonymous(c.net) {
		err = errNeedsLogin
	}
	if err != nil {
		if !errors.Is(err, access.ErrExpired) { // idle clients renew their token by reconnecting
			c.server.complain("kafka: closed the connection of %q at %s: %q", p.Name(), c.remote, err)
		}
		c.fail(err)
	}
	wake(c.reviews.changed)
	c.reviews.mu.Lock()
	members := slices.Collect(maps.Keys(c.reviews.members))
	c.reviews.mu.Unlock()
	generation := p.Generation()
	for _, m := range members {
		if errors.Is(err, errNeedsLogin) || !c.reviewMember(m) {
			// If this fails, the member's session times out, because its heartbeats are refused.
			c.server.opts.Groups.Leave(c.namespace, m.group, []group.Leaver{{MemberID: m.memberID, Reason: "its permission was revoked"}})
		}
	}
	if len(members) > 0 && p.Generation() != generation { // this review may have overtaken a newer one
		c.reviewSoon()
	}
}

// reviewMember tells the group which of its topics a member may not read now, and reports whether
// the member still has the permissions that it needed to join.
func (c *connection) reviewMember(m membership) bool {
	if !c.principal().Assuming().May(access.Read, access.Group(m.group)) {
		return false
	}
	groups := c.server.opts.Groups
	names := groups.SubscribedBy(c.namespace, m.group, m.memberID)
	unreadable, err := c.allowSubscription(names, "")
	if err != nil {
		// The member is about to be removed, and its group must not stay a reader of topics that it may
		// not read. If this fails, the group stays one until it expires.
		_ = groups.SetUnreadable(c.namespace, m.group, m.memberID, names)
	}
	return err == nil && (len(names) == 0 || groups.SetUnreadable(c.namespace, m.group, m.memberID, unreadable) == nil)
}

// allowSubscription returns those of a member's topics that the client may not read. They do not
// block the member's other topics, because a client may have found them by a pattern. A member that
// could read nothing is refused.
//
// joining names the consumer group that the member joins, which a queue may refuse during a
// migration. It is "" for a review, and for a share group, which sharedTopic admits.
func (c *connection) allowSubscription(names []string, joining string) (unreadable []string, denied error) {
	for _, name := range names {
		t, err := c.find(access.Read, name)
		if err == nil && joining != "" {
			err = c.server.opts.Topics.AdmitConsumer(t, joining)
		}
		if isDenied(err) || errtype.Is[*topic.BypassedError](err) {
			unreadable, denied = append(unreadable, name), err
		}
	}
	if len(unreadable) < len(names) {
		return unreadable, nil
	}
	return nil, denied
}

func (c *connection) noteMember(groupName, memberID string) {
	if c.server.opts.Logins == nil {
		return
	}
	r, m := &c.reviews, membership{groupName, memberID}
	r.mu.Lock()
	_, known := r.members[m]
	if !known {
		if r.members == nil || len(r.members) >= membershipsMax {
			r.members = map[membership]struct{}{}
		}
		r.members[m] = struct{}{}
	}
	r.mu.Unlock()
	if !known {
		c.reviewSoon() // a permission may have been revoked while the member joined, or while it was not connected
	}
}
