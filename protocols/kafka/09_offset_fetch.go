package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// OffsetFetch (9): v1 to v10.
//
// v2 takes null for all topics and has an error for the group, v5 has leader epochs (KIP-320), v6
// is flexible, v7 can ask for stable offsets (KIP-447), v8 has several groups (KIP-709), v9 members
// of the new group protocol (KIP-848), v10 topic ids instead of names (KIP-848). v0 kept offsets
// elsewhere.
//
// An offset is stable when no open transaction may move it.

// offsetFetch responds with groups' committed offsets, once those are durable. Every node responds,
// because librdkafka does not retry after NOT_COORDINATOR.
func (c *call) offsetFetch() {
	req := c.req.(*kmsg.OffsetFetchRequest)
	resp := req.ResponseKind().(*kmsg.OffsetFetchResponse)
	asked := req.Groups
	if req.Version < 8 {
		g := kmsg.OffsetFetchRequestGroup{Group: req.Group}
		if req.Topics != nil {
			g.Topics = []kmsg.OffsetFetchRequestGroupTopic{}
		}
		for _, t := range req.Topics {
			g.Topics = append(g.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: t.Topic, Partitions: t.Partitions})
		}
		asked = []kmsg.OffsetFetchRequestGroup{g}
	}
	asked = withoutRepeatedOffsets(asked)
	resp.Groups = make([]kmsg.OffsetFetchResponseGroup, len(asked))
	answer := func(err error) {
		if err != nil {
			for i := range resp.Groups {
				c.refuseOffsets(&asked[i], &resp.Groups[i], &group.UnavailableError{Err: err})
			}
		}
		if req.Version < 8 {
			flattenOffsets(resp)
		}
		c.respond(resp)
	}
	c.readCaughtUp(0, func(err error) {
		for i := range asked {
			c.fetchOffsets(&asked[i], &resp.Groups[i], err)
		}
		if err != nil {
			answer(nil)
			return
		}
		c.server.durable.awaitAll(answer)
	})
}

// withoutRepeatedOffsets removes duplicate requests for a partition, or for a whole group.
func withoutRepeatedOffsets(asked []kmsg.OffsetFetchRequestGroup) []kmsg.OffsetFetchRequestGroup {
	whole, parts := named[string]{}, map[string]named[fetchKey]{}
	return slices.DeleteFunc(asked, func(g kmsg.OffsetFetchRequestGroup) bool {
		if parts[g.Group] == nil {
			parts[g.Group] = named[fetchKey]{}
		}
		for i := range g.Topics {
			t := &g.Topics[i]
			t.Partitions = slices.DeleteFunc(t.Partitions, func(p int32) bool { return parts[g.Group].repeats(fetchKey{t.Topic, t.TopicID, p}) })
		}
		return g.Topics == nil && whole.repeats(g.Group)
	})
}

// flattenOffsets moves the only group's result to the top level, as versions before 8 expect.
func flattenOffsets(resp *kmsg.OffsetFetchResponse) {
	g := resp.Groups[0]
	resp.Groups, resp.ErrorCode = nil, g.ErrorCode
	for _, t := range g.Topics {
		out := kmsg.OffsetFetchResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			out.Partitions = append(out.Partitions, kmsg.OffsetFetchResponseTopicPartition{Partition: p.Partition, Offset: p.Offset, LeaderEpoch: p.LeaderEpoch,
				Metadata: p.Metadata, ErrorCode: p.ErrorCode})
		}
		resp.Topics = append(resp.Topics, out)
	}
}

// fetchOffsets fills in the response for a group. If unsure is not nil, it says why this node may
// be behind.
func (c *call) fetchOffsets(asked *kmsg.OffsetFetchRequestGroup, out *kmsg.OffsetFetchResponseGroup, unsure error) {
	out.Group = asked.Group
	if c.req.(*kmsg.OffsetFetchRequest).RequireStable {
		defer c.refuseUnstable(out, c.server.opts.Groups.Pending(c.conn.namespace, asked.Group)) // the pending offsets are read before the committed ones
	}
	err := c.conn.allowGroup(access.Describe, asked.Group)
	if err == nil && unsure == nil && c.version >= 9 && text(asked.MemberID) != "" && asked.MemberEpoch >= 0 {
		err = c.server.opts.Groups.CheckMember(c.conn.namespace, asked.Group, *asked.MemberID, asked.MemberEpoch)
	}
	switch {
	case err != nil:
	case unsure != nil:
		err = &group.UnavailableError{Group: asked.Group, Err: unsure}
	case asked.Topics == nil:
		out.Topics, err = c.allOffsets(asked.Group)
	default:
		out.Topics, err = c.theseOffsets(asked)
	}
	if err != nil {
		c.refuseOffsets(asked, out, err)
	}
}

// refuseUnstable makes the client ask again for the offsets that an open transaction may move.
func (c *call) refuseUnstable(out *kmsg.OffsetFetchResponseGroup, pending map[group.TopicPartition]bool) {
	for i := 0; len(pending) > 0 && i < len(out.Topics); i++ {
		rt := &out.Topics[i]
		t, err := c.namedTopic(access.Describe, rt.Topic, rt.TopicID, c.version >= 10)
		for j := 0; err == nil && j < len(rt.Partitions); j++ {
			if p := (group.TopicPartition{Topic: t.ID, Partition: rt.Partitions[j].Partition}); pending[p] {
				rt.Partitions[j] = fetchedOffset(group.Bookmark{TopicPartition: p}, false)
				rt.Partitions[j].ErrorCode = codeUnstableOffsetCommit
			}
		}
	}
}

// refuseOffsets fails a group's request. Version 1 has errors only in its partitions.
//
// DEVIATES: a request to wait is repeated in each partition up to version 7. aiokafka reads only
// those errors, and would otherwise reset its position.
func (c *call) refuseOffsets(asked *kmsg.OffsetFetchRequestGroup, out *kmsg.OffsetFetchResponseGroup, err error) {
	out.ErrorCode, out.Topics = c.code(err), nil
	if c.version >= 8 || c.version >= 2 && out.ErrorCode != codeCoordinatorLoadInProgress {
		return
	}
	for _, in := range asked.Topics {
		t := kmsg.OffsetFetchResponseGroupTopic{Topic: in.Topic}
		for _, p := range in.Partitions {
			refused := fetchedOffset(group.Bookmark{TopicPartition: group.TopicPartition{Partition: p}}, false)
			refused.ErrorCode = out.ErrorCode
			t.Partitions = append(t.Partitions, refused)
		}
		out.Topics = append(out.Topics, t)
	}
}

// allOffsets returns the group's committed offsets in the topics that the client may see.
func (c *call) allOffsets(name string) ([]kmsg.OffsetFetchResponseGroupTopic, error) {
	all, err := c.server.opts.Groups.FetchAll(c.conn.namespace, name)
	if err != nil {
		return nil, err
	}
	var topics []kmsg.OffsetFetchResponseGroupTopic
	var current *topic.Topic
	for _, b := range all {
		if current == nil || current.ID != b.Topic {
			if current, err = c.server.opts.Topics.FindID(b.Topic); err != nil || !c.conn.sees(current) {
				current = nil
				continue // the next sweep deletes the offsets of a deleted topic
			}
			topics = append(topics, kmsg.OffsetFetchResponseGroupTopic{Topic: topic.KafkaName(current.Name), TopicID: current.ID})
		}
		t := &topics[len(topics)-1]
		t.Partitions = append(t.Partitions, fetchedOffset(c.server.skipAcknowledged(current, b), true))
	}
	return topics, nil
}

// theseOffsets returns the requested committed offsets.
func (c *call) theseOffsets(asked *kmsg.OffsetFetchRequestGroup) ([]kmsg.OffsetFetchResponseGroupTopic, error) {
	topics := make([]kmsg.OffsetFetchResponseGroupTopic, len(asked.Topics))
	var missing []group.TopicPartition
	for i := range asked.Topics {
		in, out := &asked.Topics[i], &topics[i]
		out.Topic, out.TopicID = in.Topic, in.TopicID
		t, err := c.namedTopic(access.Describe, in.Topic, in.TopicID, c.version >= 10)
		if err == nil {
			if err := c.server.opts.Groups.CheckImported(asked.Group, t); err != nil {
				c.server.complain("group %.100q waits for its offsets in topic '%s'; run 'polylog import kafka', or reset the group", asked.Group, t.Name)
				return nil, err
			}
		}
		out.Partitions = make([]kmsg.OffsetFetchResponseGroupTopicPartition, len(in.Partitions))
		for j, p := range in.Partitions {
			b := group.Bookmark{TopicPartition: group.TopicPartition{Partition: p}}
			found := false
			if err == nil {
				b.Topic = t.ID
				var e error
				if b, found, e = c.server.opts.Groups.Fetch(c.conn.namespace, asked.Group, b.TopicPartition); e != nil {
					return nil, e
				}
				b.Partition = p
				if _, exists := t.Partition(p); exists && !found && c.server.opts.Groups.MayExpectResets() {
					missing = append(missing, group.TopicPartition{Topic: t.ID, Partition: p})
				}
			}
			if found {
				stored := b
				b = c.server.skipAcknowledged(t, b)
				c.noteSkip(asked.Group, t, stored, b)
			}
			out.Partitions[j] = fetchedOffset(b, found)
			if err != nil && (c.version >= 10 || isDenied(err)) { // when requested by name, a missing topic simply has no offsets
				out.Partitions[j].ErrorCode = c.code(err)
			}
		}
	}
	if len(missing) == 0 {
		return topics, nil
	}
	ctx, cancel := c.commitContext()
	defer cancel()
	return topics, c.server.opts.Groups.ExpectReset(ctx, c.conn.namespace, asked.Group, c.clientID, c.conn.host(), missing)
}

// fetchedOffset converts a committed offset for the response. A missing offset is -1.
func fetchedOffset(b group.Bookmark, found bool) kmsg.OffsetFetchResponseGroupTopicPartition {
	p := kmsg.OffsetFetchResponseGroupTopicPartition{Partition: b.Partition, Offset: -1, LeaderEpoch: -1, Metadata: new(string)}
	if found {
		p.Offset, p.LeaderEpoch, *p.Metadata = b.Offset, b.LeaderEpoch, b.Metadata
	}
	return p
}
