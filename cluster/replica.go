package cluster

import (
	"slices"
	"strconv"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/cluster/internal/roster"
)

// replica is the copy of the replicated log in the files of an embedded server. Nothing read from
// it is trusted before the chunk's own checksum has been checked.
type replica struct {
	numbering
	natsd.Store
}

// findReplica returns a data directory's copy of the replicated log with this identity, or nil.
func findReplica(dir, identity string) *replica {
	for files, metadata := range natsd.StreamsIn(OrderDir(dir)) {
		if base, err := strconv.ParseUint(metadata[metaBase], 10, 64); err == nil && metadata[metaIdentity] == identity {
			return &replica{numbering{base}, files}
		}
	}
	return nil
}

// latest returns the last intact chunk at or before upTo in the stream's store, or sequence 0. r
// may be nil, and the server may be running.
func (r *replica) latest(upTo uint64) (sequence uint64, last roster.Chunk) {
	if r == nil || upTo == 0 {
		return 0, last
	}
	for _, block := range slices.Backward(r.Blocks(r.Stream)) {
		err := r.EachRecord(block, func(at uint64, message []byte) error {
			if c, err := roster.ParseChunk(message); err == nil && at <= upTo {
				sequence, last = at, c
			}
			return nil
		})
		if err != nil || sequence != 0 { // if a block was just trimmed, so were all earlier ones
			break
		}
	}
	return sequence, last
}
