package transaction

import (
	"encoding/binary"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/stored"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// The members of an open transaction are its partitions, its pending offsets, the sequences of
// relocated.go and the total of total.go.
const (
	partitionKind = 'p'
	offsetKind    = 'o'
	sequenceKind  = 's'

	// membersMax lets the commit of a transaction stay within logstore.MaxOps.
	membersMax = 10_000
	// offsetBytesMax leaves space in the commit for both its offsets and its routed messages.
	offsetBytesMax = 5 << 20
)

func membersOf(producerID int64) string {
	return string(binary.BigEndian.AppendUint64([]byte(memberPrefix), uint64(producerID)))
}

func shardMember(kind byte, sh logstore.Shard) string {
	return string(binary.BigEndian.AppendUint64([]byte{kind}, uint64(sh)))
}

type member struct {
	key        string
	offsetKey  string // empty for a partition
	isSequence bool   // the member is a sequence, not a partition
	shard      logstore.Shard
	Partition  // Topic is nil if the topic was deleted
}

// members returns up to most members of a producer's transaction, and whether there are no more.
func (c *Coordinator) members(producerID int64, most int) (members []member, all bool, err error) {
	prefix := membersOf(producerID)
	all = true
	c.store.Scan(prefix, func(key string, value []byte) bool {
		if all = len(members) < most; all {
			var m member
			m, err = c.decodeMember(key, key[len(prefix):], value)
			members = append(members, m)
		}
		return all && err == nil
	})
	return members, all, err
}

func (c *Coordinator) decodeMember(key, suffix string, value []byte) (m member, err error) {
	const idBytes = len(topic.ID{})
	switch {
	case len(suffix) > 1 && suffix[0] == offsetKind:
		return member{key: key, offsetKey: suffix[1:]}, nil
	case len(suffix) > 1 && suffix[0] == sequenceKind:
		return member{key: key, isSequence: true}, nil
	case len(suffix) != len(shardMember(partitionKind, 0)) || len(value) != idBytes+4:
		return m, &stored.CorruptValueError{Key: key, What: "it names neither a partition nor an offset"}
	}
	m = member{key: key, shard: logstore.Shard(binary.BigEndian.Uint64([]byte(suffix[1:])))}
	m.Index = int32(binary.BigEndian.Uint32(value[idBytes:]))
	if m.Topic, err = c.opts.Topics.FindID(topic.ID(value)); errtype.Is[*topic.UnknownIDError](err) {
		m.Topic, err = nil, nil
	}
	return m, err
}
