package kafka

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// ShareAcknowledge (79): v1 and v2 (KIP-932). v2 can renew a lock (KIP-1222).

type ackBatch = kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch

// verdicts is indexed by Kafka's acknowledgement type. Type 0 means that an offset has no record.
// Only offsets with records are acquired here, so type 0 rejects an unreadable record.
var verdicts = [...]queue.Verdict{queue.Reject, queue.Accept, queue.Release, queue.Reject, queue.Renew}

// shareAcknowledge settles, releases or renews records, and answers once that is durable.
func (c *call) shareAcknowledge() {
	req := c.req.(*kmsg.ShareAcknowledgeRequest)
	resp := req.ResponseKind().(*kmsg.ShareAcknowledgeResponse)
	if req.ShareSessionEpoch == openingEpoch {
		c.respondWith(refusal{codeInvalidShareSessionEpoch, "only ShareFetch opens a share session"})
		return
	}
	var parts []queue.PartitionAcknowledgements
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			if parts = append(parts, acknowledgements(t.TopicID, p.Partition, p.AcknowledgementBatches, req.IsRenewAck)); len(parts) > sharePartsMax {
				c.refuseWith(errManyShareParts)
				return
			}
		}
	}
	s, err := c.shareSession(text(req.GroupID), text(req.MemberID), req.ShareSessionEpoch)
	if err != nil {
		c.refuseWith(err)
		return
	}
	terms := c.server.opts.Groups.ShareTerms(c.conn.namespace, s.key.group)
	resp.AcquisitionLockTimeoutMillis = int32(terms.Lock.Milliseconds())
	c.acknowledge(s, parts, terms)
	if req.ShareSessionEpoch == closingEpoch {
		c.conn.closeShareSession(s, queue.ChannelClosed)
	}
	c.server.durable.awaitAll(func(lost error) {
		for _, t := range req.Topics {
			out := kmsg.ShareAcknowledgeResponseTopic{TopicID: t.TopicID}
			for _, p := range t.Partitions {
				err := cmp.Or(parts[0].Err, lost)
				out.Partitions = append(out.Partitions, kmsg.ShareAcknowledgeResponseTopicPartition{
					Partition: p.Partition, ErrorCode: c.code(err), ErrorMessage: errorMessage(err),
					CurrentLeader: kmsg.ShareAcknowledgeResponseTopicPartitionCurrentLeader{LeaderID: -1, LeaderEpoch: -1},
				})
				parts = parts[1:]
			}
			resp.Topics = append(resp.Topics, out)
		}
		c.respond(resp)
	})
}

// acknowledge applies the acknowledgements for the partitions that the client may read.
func (c *call) acknowledge(s *shareSession, parts []queue.PartitionAcknowledgements, terms group.ShareTerms) {
	seen := named[fetchKey]{}
	for i := range parts {
		p := &parts[i]
		t, err := c.conn.sharedTopic(s.key.group, p.Topic)
		if err == nil {
			_, err = partition(t, p.Partition)
		}
		if err == nil && seen.repeats(fetchKey{id: p.Topic, partition: p.Partition}) {
			err = &unfulfilledError{codeInvalidRequest, "a request can acknowledge in a partition only once"}
		}
		if err == nil && terms.NoRenewal && slices.ContainsFunc(p.Ranges, renews) {
			err = &unfulfilledError{codeInvalidRecordState, "the group's share.renew.acknowledge.enable is false"}
		}
		p.Err = cmp.Or(err, p.Err)
	}
	ctx, cancel := c.commitContext()
	defer cancel()
	s.Acknowledge(ctx, parts, terms.Lock)
}

func renews(a queue.Acknowledgement) bool { return slices.Contains(a.Verdicts, queue.Renew) }

// acknowledgements reads the acknowledgements for one partition. Invalid ones become the
// partition's error.
func acknowledgements(id topic.ID, part int32, batches []ackBatch, mayRenew bool) queue.PartitionAcknowledgements {
	ranges, err := acknowledgedRanges(batches, mayRenew)
	return queue.PartitionAcknowledgements{Topic: id, Partition: part, Ranges: ranges, Err: err}
}

func acknowledgedRanges(batches []ackBatch, mayRenew bool) ([]queue.Acknowledgement, error) {
	acks := make([]queue.Acknowledgement, len(batches))
	for i, b := range batches {
		types := int64(len(b.AcknowledgeTypes))
		if b.FirstOffset < 0 || b.LastOffset < b.FirstOffset || i > 0 && b.FirstOffset <= batches[i-1].LastOffset {
			return nil, &unfulfilledError{codeInvalidRequest, "acknowledgement ranges must be in ascending order, and must not overlap"}
		}
		if types != 1 && types-1 != b.LastOffset-b.FirstOffset {
			return nil, &unfulfilledError{codeInvalidRequest, "a range of acknowledgements must have one type, or one for each offset"}
		}
		acks[i] = queue.Acknowledgement{First: b.FirstOffset, Last: b.LastOffset, Verdicts: make([]queue.Verdict, types)}
		for j, kind := range b.AcknowledgeTypes {
			if kind < 0 || int(kind) >= len(verdicts) || verdicts[kind] == queue.Renew && !mayRenew {
				return nil, &unfulfilledError{codeInvalidRequest, "the type of an acknowledgement must be 0 to 3, or 4 in a request that renews"}
			}
			acks[i].Verdicts[j] = verdicts[kind]
		}
	}
	return acks, nil
}
