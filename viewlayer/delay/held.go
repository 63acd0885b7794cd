package delay

import (
	"iter"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A record that is due for a topic that is being imported moves into a shard dedicated to that
// topic. It is not written again until the import ends, however long that takes.

const heldPrefix = "delay/held/"

func heldKey(id topic.ID) string { return heldPrefix + string(id[:]) }

func heldShards(s *logstore.Store) iter.Seq2[topic.ID, logstore.Shard] {
	return func(yield func(topic.ID, logstore.Shard) bool) {
		for key, value, _ := s.Seek(heldPrefix); strings.HasPrefix(key, heldPrefix); key, value, _ = s.Seek(key + "\x00") {
			var id topic.ID
			copy(id[:], key[len(heldPrefix):])
			if sh, err := logstore.ParseShardValue(value); err == nil && !yield(id, sh) {
				return
			}
		}
	}
}

// takeHeld takes the records of the topics whose import has ended, or which were deleted.
func (st *step) takeHeld() error {
	for id, sh := range heldShards(st.store) {
		if t, err := st.opts.Topics.FindID(id); err == nil && t.Importing {
			continue
		}
		if err := st.takeShard(heldKey(id), sh); err != nil || st.full {
			return err
		}
	}
	return nil
}
