package kafka

import (
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// AlterPartitionReassignments (45): v0 to v1.
//
// v1 can forbid a change of the replication factor (KIP-860). If a broker lacks this request,
// Terraform changes a topic's factor by deleting the topic.

type reassignment = kmsg.AlterPartitionAssignmentsRequestTopicPartition

var (
	errNoReassignment = &unfulfilledError{codeNoReassignmentInProgress, "no reassignment is in progress"}
	errFactorFixed    = &unfulfilledError{codeInvalidReplicationFactor, "the request does not allow a change of the replication factor"}
	errNothingToMove  = &unfulfilledError{codeInvalidReplicaAssignment,
		"replicas cannot be moved, because every broker stores every partition; only their number can change"}
	errPartialFactor = &unfulfilledError{codeInvalidReplicaAssignment,
		"to change the replication factor, list each partition of the topic once, with the same number of valid replicas"}
)

// alterPartitionReassignments changes the replication factors that topics report, and answers once
// they are durable. No data moves, so a reassignment is never in progress.
func (c *call) alterPartitionReassignments() {
	req := c.req.(*kmsg.AlterPartitionAssignmentsRequest)
	resp := req.ResponseKind().(*kmsg.AlterPartitionAssignmentsResponse)
	resp.AllowReplicationFactorChange = c.version == 0 || req.AllowReplicationFactorChange
	asked, total := map[string][]reassignment{}, 0
	for _, rt := range req.Topics {
		if _, seen := asked[rt.Topic]; !seen {
			resp.Topics = append(resp.Topics, kmsg.AlterPartitionAssignmentsResponseTopic{Topic: rt.Topic})
		}
		asked[rt.Topic], total = append(asked[rt.Topic], rt.Partitions...), total+len(rt.Partitions)
	}
	c.conn.work.Go(func() {
		// Another node may just have created the topic. Clients retry only on the top-level error.
		if err := c.server.catchUp(c.conn.ctx); err != nil {
			resp.ErrorCode, resp.ErrorMessage, resp.Topics = c.code(err), errorMessage(err), nil
		}
		nodes := c.server.placement(c.conn.net)
		c.server.inParallel(len(resp.Topics), func(i int) {
			out := &resp.Topics[i]
			parts := asked[out.Topic]
			for j, err := range c.reassign(nodes, out.Topic, parts, resp.AllowReplicationFactorChange) {
				result := kmsg.AlterPartitionAssignmentsResponseTopicPartition{Partition: parts[j].Partition, ErrorCode: c.code(err)}
				if total <= topic.PartitionsMax && len(out.Topic) <= 255 { // limits the size of the response
					result.ErrorMessage = errorMessage(err)
				}
				out.Partitions = append(out.Partitions, result)
			}
		})
		c.respond(resp)
	})
}

// reassign applies the reassignments of one topic, and returns the result of each.
func (c *call) reassign(nodes *placement, name string, parts []reassignment, mayResize bool) []error {
	t, err := c.conn.findManaged(access.Alter, name)
	results := slices.Repeat([]error{err}, len(parts))
	if err != nil || len(parts) == 0 {
		return results
	}
	factor, resized, assignment := len(parts[0].Replicas), map[int32]bool{}, hashAssignment(parts)
	if assignment == t.Assignment() { // the replicas may differ, so a retry would look like a move
		return results
	}
	for i, part := range parts {
		results[i] = nodes.checkReassignment(t, part, mayResize)
		if results[i] == errPartialFactor && len(part.Replicas) == factor {
			resized[part.Partition] = true
		}
	}
	if len(resized) != len(t.Shards) || len(parts) != len(t.Shards) {
		return results
	}
	if err = c.server.opts.Topics.SetReplicationFactor(c.conn.ctx, t, factor, assignment); err == nil {
		c.server.warnOfFactor(nodes.replication, name, factor)
	}
	return slices.Repeat([]error{err}, len(parts))
}

// hashAssignment does not depend on the order of the partitions, which clients take from maps.
func hashAssignment(parts []reassignment) (sum uint64) {
	var b []byte
	for _, part := range parts {
		b = binary.BigEndian.AppendUint32(b[:0], uint32(part.Partition))
		for _, id := range part.Replicas {
			b = binary.BigEndian.AppendUint32(b, uint32(id))
		}
		sum += xxhash.Sum64(b)
	}
	return sum | 1 // 0 means no assignment
}

// checkReassignment validates a single reassignment. It returns errPartialFactor for a valid
// replica list whose length differs from the current one.
func (p *placement) checkReassignment(t *topic.Topic, part reassignment, mayResize bool) error {
	if _, err := partition(t, part.Partition); err != nil {
		return err
	}
	if part.Replicas == nil {
		return errNoReassignment
	}
	if err := checkReplicas(part.Partition, part.Replicas, p.members); err != nil {
		return err
	}
	switch current := p.replicas(t, part.Partition).all; {
	case slices.Equal(current, part.Replicas):
		return nil
	case len(current) == len(part.Replicas):
		return errNothingToMove
	case !mayResize:
		return errFactorFixed
	}
	return errPartialFactor
}
