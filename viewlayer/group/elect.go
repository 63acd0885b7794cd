package group

import "github.com/cespare/xxhash/v2"

// CoordinatorOf returns the node that coordinates a group, among the IDs of the live nodes, or -1
// if there are none. All nodes that see the same live nodes agree. When a node joins or leaves,
// only the groups that it gains or had move.
func CoordinatorOf(ids []int32, namespace, group string) int32 {
	return Elect(ids, xxhash.Sum64String(keyText(namespace)+group))
}

// Elect returns the ID with the highest score for the key (rendezvous hashing), or -1 if there are
// no IDs. Each ID wins about the same number of keys, and the order of the IDs does not matter.
func Elect(ids []int32, key uint64) int32 {
	winner, most := int32(-1), uint64(0)
	for _, id := range ids {
		score := mix(key ^ mix(uint64(uint32(id))+1))
		if winner < 0 || score > most || score == most && id < winner {
			winner, most = id, score
		}
	}
	return winner
}

// mix spreads the bits of x (the finalizer of SplitMix64).
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
