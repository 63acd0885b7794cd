package group

import (
	"encoding/binary"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// NameMax is the longest name of a group in bytes. It keeps every key far below logstore.MaxKey.
const NameMax = 8 << 10

// The prefixes of this view's keys. The table of keys is in the package comment.
const (
	headPrefix     = "g/h/"
	memberPrefix   = "g/m/"
	bookmarkPrefix = "g/b/"
)

type groupName struct{ namespace, group string }

func (n groupName) check() error {
	if n.group == "" || len(n.group) > NameMax {
		return &InvalidGroupError{n.group}
	}
	return nil
}

// keyText encodes a key part that is followed by others, as its length and its bytes.
func keyText(s string) string {
	return string(binary.AppendUvarint(nil, uint64(len(s)))) + s
}

func cutText(key string) (s, rest string, ok bool) {
	n, w := binary.Uvarint([]byte(key[:min(len(key), binary.MaxVarintLen64)]))
	if w <= 0 || n > uint64(len(key)-w) {
		return "", "", false
	}
	return key[w : w+int(n)], key[w+int(n):], true
}

func (n groupName) key(prefix string) string {
	return prefix + keyText(n.namespace) + keyText(n.group)
}

// parseName parses the group name in a key. rest is what follows the name.
func parseName(prefix, key string) (n groupName, rest string, err error) {
	rest, ok := strings.CutPrefix(key, prefix)
	if ok {
		if n.namespace, rest, ok = cutText(rest); ok {
			if n.group, rest, ok = cutText(rest); ok {
				return n, rest, nil
			}
		}
	}
	return groupName{}, "", &CorruptValueError{Key: key, What: "the key does not contain a group name"}
}

func (n groupName) headKey() string { return n.key(headPrefix) }

func (n groupName) memberKey(i int) string {
	return string(binary.BigEndian.AppendUint32([]byte(n.key(memberPrefix)), uint32(i)))
}

func (n groupName) bookmarkKey(p TopicPartition) string {
	b := append([]byte(n.key(bookmarkPrefix)), p.Topic[:]...)
	return string(binary.BigEndian.AppendUint32(b, uint32(p.Partition)))
}

// parsePartition parses the part of a committed offset's key that follows the group's name.
func parsePartition(rest string) (p TopicPartition, ok bool) {
	if len(rest) != len(p.Topic)+4 {
		return p, false
	}
	copy(p.Topic[:], rest)
	p.Partition = int32(binary.BigEndian.Uint32([]byte(rest[len(p.Topic):])))
	return p, true
}

// TopicPartition identifies a partition by its topic's ID, so a recreated topic has different
// partitions.
type TopicPartition struct {
	Topic     topic.ID
	Partition int32
}

func (c *Coordinator) hasKeys(n groupName, prefix string) bool {
	return c.opts.Store.Count(n.key(prefix)) > 0
}
