package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// These requests tell a queue without an ack policy that it has a reader (topic/readermark.go). A
// request for a queue's metadata does not, because producers send it too.

// offsetsAskedMax bounds the queues that markOffsetsReader remembers for a connection.
const offsetsAskedMax = 1 << 16

// markFetched marks the queues that the fetch has read. If that fails, it refuses those that keep
// nothing for the client. A stale mark still keeps records, and the next fetch refreshes it.
func (f *fetch) markFetched() {
	var queues []*topic.Topic
	for i := range f.results {
		if res := &f.results[i]; res.code == codeNone && res.topic != nil && res.topic.WantsReaderMark() {
			queues = append(queues, res.topic)
		}
	}
	conn := f.call.conn
	err := conn.server.opts.Topics.MarkReaders(conn.ctx, "", queues...)
	for i := 0; err != nil && i < len(f.results); i++ {
		if t := f.results[i].topic; t != nil && t.WantsReaderMark() && !t.HasReaderMark() {
			f.results[i], f.reader.failed = fetchResult{code: leaderRule.code(err), high: -1, start: -1}, true
		}
	}
}

// markSubscribed marks the queues to which a member of a consumer group subscribes.
func (c *connection) markSubscribed(groupName string, names []string) error {
	topics := c.server.opts.Topics
	isMissing := func(name string) bool {
		_, err := topics.FindKafka(c.namespace, name)
		return errtype.Is[*topic.UnknownError](err)
	}
	if slices.ContainsFunc(names, isMissing) { // first, so that a concurrent declaration sees it or is seen
		topics.NoteMissingTopic(c.ctx, c.namespace)
	}
	var queues []*topic.Topic
	for _, name := range names {
		if t, err := topics.FindKafka(c.namespace, name); err == nil && c.mayReadQueue(t) {
			queues = append(queues, t)
		}
	}
	return topics.MarkReaders(c.ctx, groupName, queues...)
}

// markAssigned marks the queues that a member has found by a pattern.
func (c *connection) markAssigned(groupName string, res *group.HeartbeatResult) error {
	topics := c.server.opts.Topics
	if res.HasPattern {
		topics.NoteTopicSearch(c.ctx, c.namespace)
	}
	var queues []*topic.Topic
	for id := range group.ByTopic(res.Assignment) {
		if t, err := topics.FindID(id); err == nil && c.mayReadQueue(t) {
			queues = append(queues, t)
		}
	}
	return topics.MarkReaders(c.ctx, groupName, queues...)
}

// markOffsetsReader marks the queues whose offsets the connection asks for the first time. A batch
// job does that long before its first fetch. Later requests do not count, or a monitoring tool
// would keep every queue marked.
func (c *connection) markOffsetsReader(req *kmsg.ListOffsetsRequest) error {
	topics := c.server.opts.Topics
	var queues []*topic.Topic
	for i := range req.Topics {
		t, err := topics.FindKafka(c.namespace, req.Topics[i].Topic)
		if err == nil && !c.offsetsAsked[t.ID] && topics.IsAutomatic(t) && c.mayReadQueue(t) {
			queues = append(queues, t)
		}
	}
	if err := topics.MarkReaders(c.ctx, "", queues...); err != nil {
		return err
	}
	if c.offsetsAsked == nil && len(queues) > 0 || len(c.offsetsAsked) >= offsetsAskedMax {
		c.offsetsAsked = map[topic.ID]bool{}
	}
	for _, t := range queues {
		c.offsetsAsked[t.ID] = true
	}
	return nil
}

// mayReadQueue keeps a client without the read permission from making a queue keep records.
func (c *connection) mayReadQueue(t *topic.Topic) bool {
	return t.IsQueue() && c.principal().May(access.Read, access.Topic(t))
}
