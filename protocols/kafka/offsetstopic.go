package kafka

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// offsetsTopic is where Kafka stores committed offsets, and where lag monitors such as Burrow read
// them. Here it is a copy of what OffsetFetch returns. It is created when a client first asks for
// it, so a broker without such a monitor does not pay for it.
const offsetsTopic = "__consumer_offsets"

const (
	offsetsInterval    = time.Second // minimum interval between two rounds of MirrorOffsets
	offsetsPauseFactor = 20          // the pause is at least this many times as long as a comparison
)

// createOffsetsTopic creates the topic for the client's vhost, if the client would be allowed to
// read it.
func (c *connection) createOffsetsTopic() (*topic.Topic, error) {
	spec := topic.Spec{
		Namespace: c.namespace, Name: offsetsTopic, Partitions: 1, AckPolicy: topic.Retain,
		Durable: true, Internal: true, Config: map[string]string{topic.ConfigCleanupPolicy: "compact"},
	}
	if !c.principal().May(access.Read, access.Topic(spec.Preview())) {
		return nil, &topic.UnknownError{Namespace: c.namespace, Name: offsetsTopic}
	}
	return c.server.opts.Topics.Create(c.ctx, spec)
}

// MirrorOffsets brings __consumer_offsets up to date in each vhost that has that topic, and returns
// the pause before the next call. It keeps no state between calls, so another node can take over at
// any time.
func (s *Server) MirrorOffsets(ctx context.Context) (pause time.Duration, err error) {
	vhosts := []access.Vhost{{Name: topic.DefaultNamespace}}
	if s.opts.Logins != nil {
		vhosts = s.opts.Logins.Table().Vhosts()
	}
	for _, v := range vhosts {
		compared, failure := s.mirrorOffsetsOf(ctx, v.Name)
		pause, err = pause+offsetsPauseFactor*compared, errors.Join(err, failure)
	}
	return max(offsetsInterval, pause), err
}

func (s *Server) mirrorOffsetsOf(ctx context.Context, vhost string) (compared time.Duration, err error) {
	t, err := s.opts.Topics.FindKafka(vhost, offsetsTopic)
	if _, unknown := errors.AsType[*topic.UnknownError](err); unknown || err == nil && !t.Internal {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return s.opts.Groups.MirrorOffsets(ctx, t, s.opts.Now(), s.encodeOffset)
}

// encodeOffset encodes a committed offset as Kafka does. Key and value have version 1, which old
// monitors decode too.
func (s *Server) encodeOffset(name string, b group.Bookmark) (key, value []byte) {
	t, err := s.opts.Topics.FindID(b.Topic)
	if err != nil {
		return nil, nil // the topic was deleted
	}
	k := kmsg.OffsetCommitKey{Version: 1, Group: name, Topic: topic.KafkaName(t.Name), Partition: b.Partition}
	v := kmsg.OffsetCommitValue{
		Version: 1, Offset: s.skipAcknowledged(t, b).Offset, Metadata: b.Metadata,
		CommitTimestamp: b.Committed, ExpireTimestamp: cmp.Or(b.Expires, -1),
	}
	return appendMessage(nil, &k), appendMessage(nil, &v)
}
