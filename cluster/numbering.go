package cluster

import "github.com/polylog-broker/polylog/cluster/internal/roster"

// Every proposal has a number, derived from its chunk's stream sequence and its index (place) in
// the chunk. Place 0 is the chunk's own update of the writer's progress.
//
//	number = base + sequence << 12 + place
//
// base is 0, unless the cluster was created from an existing log. It is then above that log's last
// sequence number. It is stored in the stream's metadata.
type numbering struct{ base uint64 }

func (n numbering) number(sequence uint64, place int) uint64 {
	return n.base + sequence<<roster.PlaceBits + uint64(place)
}

// split is the inverse of number. It returns sequence 0 for entries that predate the stream.
func (n numbering) split(number uint64) (sequence uint64, place int) {
	if number < n.base {
		return 0, 0
	}
	d := number - n.base
	return d >> roster.PlaceBits, int(d & (1<<roster.PlaceBits - 1))
}

// baseFor returns an aligned base above a log's last sequence number.
func baseFor(last uint64) uint64 {
	if last == 0 {
		return 0
	}
	return (last>>roster.PlaceBits + 1) << roster.PlaceBits
}
