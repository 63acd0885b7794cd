package kafka

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// offsetsTopic is where Kafka stores committed offsets, and where lag monitors such as Burrow read
// them. Here it is a copy of what OffsetFetch answers. It is created when a client first asks for
// it, so a broker without such a monitor does not pay for it.
const offsetsTopic = "__consumer_offsets"

const (
	offsetsInterval    = time.Second // the shortest pause between two rounds of MirrorOffsets
	offsetsPauseFactor = 20          // the pause is at least this many times as long as a comparison
)

func (s *Server) createOffsetsTopic(ctx context.Context) (*topic.Topic, error) {
	return s.opts.Topics.Create(ctx, topic.Spec{
		Namespace: topic.DefaultNamespace, Name: offsetsTopic, Partitions: 1, AckPolicy: topic.Retain,
		Durable: true, Internal: true, Config: map[string]string{topic.ConfigCleanupPolicy: "compact"},
	})
}

// MirrorOffsets brings __consumer_offsets up to date, if that topic exists, and returns the pause
// before the next call. It keeps no state between calls, so another node can take over at any time.
func (s *Server) MirrorOffsets(ctx context.Context) (pause time.Duration, err error) {
	t, err := s.opts.Topics.FindKafka(topic.DefaultNamespace, offsetsTopic)
	if _, unknown := errors.AsType[*topic.UnknownError](err); unknown || err == nil && !t.Internal {
		return offsetsInterval, nil
	}
	if err != nil {
		return 0, err
	}
	compared, err := s.opts.Groups.MirrorOffsets(ctx, t, s.opts.Now(), s.encodeOffset)
	return max(offsetsInterval, offsetsPauseFactor*compared), err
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
	return k.AppendTo(nil), v.AppendTo(nil)
}
