package kafka

import (
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// leader returns who leads a partition. Every node gives every client the same answer, as long as
// they know of the same live nodes and partitions.
//
// The partitions of a queue with priorities have one leader. A share consumer asks each leader for
// its own partitions, and would otherwise get low priorities while higher ones wait.
func (l *layout) leader(id topic.ID, partition int32) int32 {
	if len(l.ids) == 1 {
		return l.ids[0]
	}
	key := xxhash.Sum64(binary.BigEndian.AppendUint32(id[:], 0))
	t, err := l.topics.FindID(id)
	if err != nil || t.Priorities != nil || len(t.Shards) == 1 || partition < 0 || int(partition) >= len(t.Shards) {
		return group.Elect(l.ids, key)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.dealt == nil {
		l.dealt = map[topic.ID][]int32{}
	}
	if len(l.dealt[id]) != len(t.Shards) {
		l.dealt[id] = dealLeaders(l.ids, key, len(t.Shards))
	}
	return l.dealt[id][partition]
}

// seatsMax bounds the work of dealLeaders. Brokers with higher ids still get their share.
const seatsMax = 16

// dealLeaders returns the leader of each partition of a topic. The brokers' shares differ by at
// most one. ids are ascending, and key is a hash of the topic.
//
// Nothing is stored, so it replays how a cluster comes to have these brokers: they join with the
// ids 1, 2, 3 and so on, and then the missing ones leave. No step moves more partitions than it
// must. So only a broker's own partitions move when it joins or leaves a cluster that lacks no
// other.
func dealLeaders(ids []int32, key uint64, partitions int) []int32 {
	seated := slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return id < 1 || id > seatsMax })
	leaders := slices.Repeat([]int32{-1}, partitions)
	if len(seated) > 0 {
		var joined []int32
		for id := range slices.Max(seated) {
			joined = append(joined, id+1)
			rebalance(leaders, joined, key)
		}
		rebalance(leaders, seated, key)
	}
	rebalance(leaders, ids, key)
	// Otherwise the first broker would lead partition 0 of all topics.
	first := key % uint64(partitions)
	return slices.Concat(leaders[first:], leaders[:first])
}

// rebalance gives each of the brokers its share of the partitions, with the fewest moves. The key
// decides which brokers get one more, so that small topics are spread too.
func rebalance(leaders, ids []int32, key uint64) {
	room, others := slices.Repeat([]int{len(leaders) / len(ids)}, len(ids)), slices.Clone(ids)
	for range len(leaders) % len(ids) {
		winner := group.Elect(others, key)
		room[slices.Index(ids, winner)]++
		others = slices.DeleteFunc(others, func(id int32) bool { return id == winner })
	}
	var moving []int
	for p, id := range leaders {
		if i := slices.Index(ids, id); i >= 0 && room[i] > 0 {
			room[i]--
		} else {
			moving = append(moving, p)
		}
	}
	for i, id := range ids {
		for _, p := range moving[:room[i]] {
			leaders[p] = id
		}
		moving = moving[room[i]:]
	}
}
