package kafka

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A share session holds what one member of a share group has acquired at this node (KIP-932). Its
// requests are numbered, and may arrive on any connection of the same user. It ends with the
// connection that opened it, and its records are then immediately available to other members.

const (
	openingEpoch = 0
	closingEpoch = -1

	shareSessionsMax = 64 // per connection; clients normally have one
	sharePartsMax    = 100_000
	sharePartsFree   = 32  // a session gets this many partitions even when memory is full, so that workers can continue
	sharePartBytes   = 256 // approximate memory size of a session's partition
	memberIDMax      = 256
)

var errManyShareParts = &unfulfilledError{codeInvalidRequest, fmt.Sprintf("a share session can have at most %d partitions", sharePartsMax)}

// onShareGroup requires a permission on the group in the request's GroupID field.
func onShareGroup(right access.Right) need {
	return func(c *call) error {
		var name string
		switch req := c.req.(type) {
		case *kmsg.ShareFetchRequest:
			name = text(req.GroupID)
		case *kmsg.ShareAcknowledgeRequest:
			name = text(req.GroupID)
		default:
			name = c.field("GroupID")
		}
		return c.conn.allowShareGroup(right, name)
	}
}

// allowShareGroup is like allowGroup, but also fails if this broker has no queue view to serve
// share groups.
func (c *connection) allowShareGroup(right access.Right, name string) error {
	err := c.allowGroup(right, name)
	if err == nil && c.server.opts.Queues == nil {
		return &unfulfilledError{codeUnsupportedVersion, "this broker does not support share groups"}
	}
	return err
}

type shareKey struct {
	account       account
	group, member string
}

type shareSession struct {
	*queue.ShareSession
	key shareKey

	// shareSessions.mu guards these fields.
	conn   *connection
	unbind context.CancelFunc // stops waiting for the end of conn
	next   int32              // the epoch of the next request
	// parts are the partitions that the session fetches. A change replaces the maps, so a fetch may
	// keep them.
	parts map[topic.ID]map[int32]bool
}

// shareSessions holds a server's share sessions. The zero value is empty.
type shareSessions struct {
	mu     sync.Mutex
	byKey  map[shareKey]*shareSession
	counts map[*connection]int
}

// shareSession returns the session of a request. A request with closingEpoch also removes the
// session.
func (c *call) shareSession(group, member string, epoch int32) (*shareSession, error) {
	if group == "" || member == "" || len(member) > memberIDMax {
		return nil, &unfulfilledError{codeInvalidRequest, fmt.Sprintf("the request must name a group, and a member id of at most %d bytes", memberIDMax)}
	}
	all, key := &c.server.shares, shareKey{c.conn.account, group, member}
	all.mu.Lock()
	defer all.mu.Unlock()
	s := all.byKey[key]
	switch {
	case epoch == openingEpoch:
		return all.open(c.conn, key)
	case s == nil:
		return nil, &unfulfilledError{codeShareSessionNotFound, "the member has no share session at this broker"}
	case epoch == closingEpoch:
		all.forget(s)
	case epoch != s.next:
		return nil, &unfulfilledError{codeInvalidShareSessionEpoch, fmt.Sprintf("the share session expects epoch %d, not %d", s.next, epoch)}
	default:
		s.next = s.next%math.MaxInt32 + 1
	}
	return s, nil
}

// open starts a session. If the member already has one, that session restarts and keeps its
// records.
func (all *shareSessions) open(c *connection, key shareKey) (*shareSession, error) {
	s := all.byKey[key]
	if all.counts[c] >= shareSessionsMax && (s == nil || s.conn != c) {
		return nil, &unfulfilledError{codeShareSessionLimitReached, fmt.Sprintf("a connection can have at most %d share sessions", shareSessionsMax)}
	}
	if s != nil {
		all.forget(s)
	} else {
		name := fmt.Sprintf("kafka %s, member %s of share group %.200s", c.remote, key.member, key.group)
		groups, namespace := c.server.opts.Groups, c.namespace
		isMember := func() bool { return groups.HasMember(namespace, key.group, key.member) }
		s = &shareSession{ShareSession: c.server.opts.Queues.OpenShareSession(key.group, name, isMember), key: key}
	}
	if all.byKey == nil {
		all.byKey, all.counts = map[shareKey]*shareSession{}, map[*connection]int{}
	}
	bound, unbind := context.WithCancel(c.ctx)
	s.conn, s.unbind, s.next, s.parts = c, unbind, 1, nil
	all.byKey[key] = s
	all.counts[c]++
	c.work.Go(func() {
		<-bound.Done()
		if c.ctx.Err() != nil && all.forgetIfBound(s, c) {
			c.closeShareSession(s, queue.ConnectionLost)
		}
	})
	return s, nil
}

// isWorking reports whether a member holds records that it has acquired on this connection.
// Closing the connection as idle would release them in the middle of a long job.
func (c *connection) isWorking() bool {
	var own []*shareSession
	all := &c.server.shares
	all.mu.Lock()
	if all.counts[c] > 0 {
		for _, s := range all.byKey {
			if s.conn == c {
				own = append(own, s)
			}
		}
	}
	all.mu.Unlock()
	return slices.ContainsFunc(own, (*shareSession).HasLocks)
}

func (all *shareSessions) forget(s *shareSession) {
	delete(all.byKey, s.key)
	if all.counts[s.conn]--; all.counts[s.conn] == 0 {
		delete(all.counts, s.conn)
	}
	s.unbind()
	s.conn = nil
}

func (all *shareSessions) forgetIfBound(s *shareSession, c *connection) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	bound := s.conn == c
	if bound {
		all.forget(s)
	}
	return bound
}

// closeShareSession releases the records of a session that was removed.
func (c *connection) closeShareSession(s *shareSession, why queue.Why) {
	if c.isDraining() {
		why = queue.BrokerClosed
	}
	ctx, cancel := context.WithTimeout(context.Background(), commitPatience)
	defer cancel()
	s.Close(ctx, why) // the queues' sweep retries a failure
}

// change adds partitions to a session and removes others, and returns the resulting partitions.
func (all *shareSessions) change(s *shareSession, wanted map[fetchKey]bool, memory *budget.Budget) (map[topic.ID]map[int32]bool, error) {
	all.mu.Lock()
	defer all.mu.Unlock()
	added, removed := 0, 0
	for key, in := range wanted {
		if had := s.parts[key.id][key.partition]; in && !had {
			added++
		} else if had && !in {
			removed++
		}
	}
	if added+removed == 0 {
		return s.parts, nil
	}
	size := added - removed
	for id, parts := range s.parts {
		size += len(parts)
		for part := range parts {
			key := fetchKey{id: id, partition: part}
			if _, named := wanted[key]; !named {
				wanted[key] = true
			}
		}
	}
	if size > sharePartsMax {
		return nil, errManyShareParts
	}
	// The partitions need not exist, so nothing else bounds the memory of many sessions.
	if added > removed && size > sharePartsFree {
		if err := memory.AdmitState(sharePartBytes * (added - removed)); err != nil {
			return nil, &unfulfilledError{codeShareSessionLimitReached, err.Error()}
		}
	}
	s.parts = map[topic.ID]map[int32]bool{}
	for key, in := range wanted {
		if in && s.parts[key.id] == nil {
			s.parts[key.id] = map[int32]bool{}
		}
		if in {
			s.parts[key.id][key.partition] = true
		}
	}
	return s.parts, nil
}

// sharedTopic finds a topic that the client may read with a share group. The group with the name of
// a queue removes its messages, and so needs the permission that an AMQP consumer needs.
func (c *connection) sharedTopic(group string, id topic.ID) (*topic.Topic, error) {
	t, err := c.findID(access.Read, id)
	if err == nil && queue.Competes(t, group) {
		return c.admit(access.Consume, t)
	}
	if err == nil {
		err = c.server.opts.Topics.AdmitReader(t)
	}
	return t, err
}
