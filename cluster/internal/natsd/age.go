package natsd

import (
	"errors"
	"io/fs"
	"time"
)

// DisplacingBytes is how much must be written after a trimmed entry before NATS erases it from
// disk. It is the size of a stream's block, and the size at which a Raft log is compacted.
const DisplacingBytes = 8 << 20

// OldestAge returns the age of the oldest record in the files of the stream and its Raft log,
// trimmed or not. It is 0 if there is no record.
func (r *Store) OldestAge(now time.Time) (age time.Duration, _ error) {
	for _, store := range []string{r.Stream, StreamRaftFolders} {
		for _, block := range r.Blocks(store) {
			err := r.eachRawRecord(block, func(record Fields) error {
				if record.number(8)&(erasedBit|tombstoneBit) != 0 {
					return nil
				}
				age = max(age, now.Sub(time.Unix(0, int64(record.number(8)))))
				return fs.SkipAll
			})
			if errors.Is(err, fs.SkipAll) {
				break
			}
			if err != nil && !errors.Is(err, fs.ErrNotExist) { // NATS may just have removed the block
				return age, err
			}
		}
	}
	return age, nil
}
