package kafka

import (
	"context"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// OffsetCommit (8): v2 to v10.
//
// v2 to v4 say how long the offsets are kept, v6 adds the leader epoch (KIP-320), v7 static members
// (KIP-345), v8 is flexible, v9 supports the new group protocol (KIP-848), v10 has topic ids
// instead of names (KIP-848). v0 and v1 kept offsets elsewhere.

// offsetCommit commits a group's offsets in the partitions that exist, and responds once that is
// durable.
func (c *call) offsetCommit() {
	req := c.req.(*kmsg.OffsetCommitRequest)
	resp := req.ResponseKind().(*kmsg.OffsetCommitResponse)
	move := &group.CommitRequest{
		Namespace: c.conn.namespace, Group: req.Group, MemberID: req.MemberID, InstanceID: text(req.InstanceID), Generation: req.Generation, Retention: -1,
		By: c.conn.forGroups(c.conn.clientID),
	}
	if req.Version <= 4 && req.RetentionTimeMillis >= 0 {
		move.Retention = time.Duration(min(req.RetentionTimeMillis, retentionMax)) * time.Millisecond
	}
	var out []*kmsg.OffsetCommitResponseTopicPartition // the response entry of each offset
	resp.Topics = make([]kmsg.OffsetCommitResponseTopic, len(req.Topics))
	for i := range req.Topics {
		in, to := &req.Topics[i], &resp.Topics[i]
		to.Topic, to.TopicID = in.Topic, in.TopicID
		t, err := c.namedTopic(access.Read, in.Topic, in.TopicID, req.Version >= 10)
		if err == nil && to.Topic == "" {
			to.Topic = t.Name // for the audit log; v10 does not send it
		}
		to.Partitions = make([]kmsg.OffsetCommitResponseTopicPartition, len(in.Partitions))
		for j := range in.Partitions {
			p, answer := &in.Partitions[j], &to.Partitions[j]
			answer.Partition = p.Partition
			err := err
			if err == nil {
				_, err = partition(t, p.Partition)
			}
			if err != nil {
				answer.ErrorCode = c.code(err)
				continue
			}
			epoch := int32(-1)
			if req.Version >= 6 {
				epoch = p.LeaderEpoch
			}
			move.Bookmarks = append(move.Bookmarks, group.Bookmark{TopicPartition: group.TopicPartition{Topic: t.ID, Partition: p.Partition},
				Offset: p.Offset, LeaderEpoch: epoch, Metadata: text(p.Metadata)})
			out = append(out, answer)
		}
	}
	c.conn.submit(&offsetsWrite{[]checkedCommit{{c, move, resp, out}}, len(out)}, !c.server.isClustered())
}

// answer responds with the results of group.Coordinator.Commit.
func (r checkedCommit) answer(refused []error, err error) {
	c, resp, out := r.call, r.resp, r.out
	if err != nil {
		for i := range resp.Topics {
			for j := range resp.Topics[i].Partitions {
				resp.Topics[i].Partitions[j].ErrorCode = c.code(err)
			}
		}
		c.respond(resp)
		return
	}
	for i, err := range refused {
		out[i].ErrorCode = c.code(err)
	}
	c.afterOrder(func(err error) {
		if err != nil {
			for _, o := range out {
				o.ErrorCode = c.code(err)
			}
		}
		c.respond(resp)
	})
}

// forGroups describes the connection to the groups, which match its fetches with commits.
func (c *connection) forGroups(clientID string) group.Connection {
	host := c.remote[:max(strings.LastIndexByte(c.remote, ':'), 0)] // this allocates nothing
	return group.Connection{ClientID: clientID, Host: host, Serial: c.serial, Opened: c.opened}
}

// commitPatience is the timeout of an offset commit in a cluster. It is shorter than any client's
// timeout, so that a commit has ended before the client retries or continues.
const commitPatience = 5 * time.Second

func (c *call) commitContext() (context.Context, context.CancelFunc) {
	if c.server.isClustered() {
		return context.WithTimeout(c.conn.ctx, commitPatience)
	}
	return c.conn.ctx, func() {}
}

// retentionMax limits the retention that a client may request, in milliseconds: a hundred years.
const retentionMax = 100 * 365 * 24 * 3600 * 1000

// namedTopic finds the topic that a request names, by its id or its name.
func (c *call) namedTopic(right access.Right, name string, id topic.ID, byID bool) (*topic.Topic, error) {
	if byID {
		return c.conn.findID(right, id)
	}
	return c.conn.find(right, name)
}
