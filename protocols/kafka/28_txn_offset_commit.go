package kafka

import (
	"context"
	"errors"
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// TxnOffsetCommit (28): v0 to v6.
//
// v2 adds the leader epoch, v3 is flexible and names the member (KIP-447), v5 needs no
// AddOffsetsToTxn before it (KIP-890), v6 has topic ids instead of names.

// txnOffsetCommit stores offsets that take effect when the producer's transaction commits.
func (c *call) txnOffsetCommit() {
	req := c.req.(*kmsg.TxnOffsetCommitRequest)
	resp := req.ResponseKind().(*kmsg.TxnOffsetCommitResponse)
	move := &group.CommitRequest{
		Namespace: c.conn.namespace, Group: req.Group, MemberID: req.MemberID, InstanceID: text(req.InstanceID),
		Generation: req.Generation, Retention: -1, By: c.conn.forGroups(c.conn.clientID),
	}
	var codes []*int16 // the error code of each offset
	resp.Topics = make([]kmsg.TxnOffsetCommitResponseTopic, len(req.Topics))
	for i, rt := range req.Topics {
		out := make([]kmsg.TxnOffsetCommitResponseTopicPartition, len(rt.Partitions))
		resp.Topics[i] = kmsg.TxnOffsetCommitResponseTopic{Topic: rt.Topic, TopicID: rt.TopicID, Partitions: out}
		t, missing := c.namedTopic(access.Read, rt.Topic, rt.TopicID, c.version >= 6)
		for j, p := range rt.Partitions {
			err := missing
			if err == nil {
				_, err = partition(t, p.Partition)
			}
			out[j].Partition, out[j].ErrorCode = p.Partition, c.code(err)
			if err != nil {
				continue
			}
			codes = append(codes, &out[j].ErrorCode)
			move.Bookmarks = append(move.Bookmarks, group.Bookmark{
				TopicPartition: group.TopicPartition{Topic: t.ID, Partition: p.Partition},
				Offset:         p.Offset, LeaderEpoch: p.LeaderEpoch, Metadata: text(p.Metadata),
			})
		}
	}
	var refused []error
	answer := func(err error) {
		for i, to := range codes {
			*to = c.deferringRestore(c.coordinatorCode(err, math.MaxInt16), 4)
			if errors.Is(c.fencingStreams(err), transaction.ErrRestored) && c.version >= 4 { // UNKNOWN_PRODUCER_ID is fatal to Java here
				*to = codeTransactionAbortable
			}
			if errors.Is(err, group.ErrLostOffset) { // clients abort and rewind; OFFSET_OUT_OF_RANGE is fatal to Java
				*to = codeIllegalGeneration
			}
			if err == nil && refused != nil {
				*to = c.code(refused[i])
			}
		}
		c.respond(resp)
	}
	err := c.withCoordinator(func(ctx context.Context, tc *transaction.Coordinator) (err error) {
		move.Transaction = tc.Offsets(ctx, c.producer(req.TransactionalID, req.ProducerID, req.ProducerEpoch), c.adding(5))
		refused, err = c.server.opts.Groups.Commit(ctx, move)
		return err
	})
	if err != nil {
		answer(err)
		return
	}
	c.afterOrder(answer)
}
