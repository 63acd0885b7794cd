package kafka

import (
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// leader returns a partition's leader. Every node gives every client the same result, as long as
// they know the same live nodes and partitions.
//
// The partitions of a queue with priorities have one leader. A share consumer asks each leader for
// its own partitions, and would otherwise get low priorities while higher ones wait.
func (l *layout) leader(id topic.ID, partition int32) int32 {
	t, err := l.topics.FindID(id)
	if err != nil {
		t = &topic.Topic{ID: id}
	}
	return l.leaderOf(t, partition)
}

// leaderOf is like leader, for a topic that the caller has looked up.
func (l *layout) leaderOf(t *topic.Topic, partition int32) int32 {
	if len(l.ids) == 1 {
		return l.ids[0]
	}
	id := t.ID
	key := xxhash.Sum64(binary.BigEndian.AppendUint32(id[:], 0))
	if t.Priorities != nil || len(t.Shards) == 1 || partition < 0 || int(partition) >= len(t.Shards) {
		return group.Elect(l.ids, key)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.assigned == nil {
		l.assigned = map[topic.ID][]int32{}
	}
	if len(l.assigned[id]) != len(t.Shards) {
		l.assigned[id] = assignLeaders(l.ids, key, len(t.Shards))
	}
	return l.assigned[id][partition]
}

// assignedNodesMax bounds the work of assignLeaders. Brokers with higher ids still get their share.
const assignedNodesMax = 16

// assignLeaders returns the leader of each partition of a topic. The brokers' shares differ by at
// most one. ids are ascending, and key is a hash of the topic.
//
// Nothing is stored, so it replays how a cluster would have reached this set of brokers: it starts
// with the ids 1 to 3, the next ids join, and then the missing ones leave. No step moves more
// partitions than necessary. When a broker joins or leaves an otherwise complete cluster, only its
// own partitions therefore move. The first three brokers alternate, so that among them a new
// partition moves no older one.
func assignLeaders(ids []int32, key uint64, partitions int) []int32 {
	joined := []int32{1, 2, 3}
	leaders := slices.Repeat(electFirst(joined, key, len(joined)), partitions/len(joined)+1)[:partitions]
	if seated := slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return id < 1 || id > assignedNodesMax }); len(seated) > 0 {
		for id := int32(len(joined)) + 1; id <= slices.Max(seated); id++ {
			joined = append(joined, id)
			rebalance(leaders, joined, key)
		}
		rebalance(leaders, seated, key)
	}
	rebalance(leaders, ids, key)
	return leaders
}

// electFirst returns the n brokers that the key prefers, the best first.
func electFirst(ids []int32, key uint64, n int) (winners []int32) {
	for others := slices.Clone(ids); len(winners) < n; {
		winner := group.Elect(others, key)
		winners, others = append(winners, winner), slices.DeleteFunc(others, func(id int32) bool { return id == winner })
	}
	return winners
}

// rebalance gives each of the brokers its share of the partitions, with the fewest moves. The key
// decides which brokers get one more, and which partitions stay. That spreads small topics too, and
// so is partition 0.
func rebalance(leaders, ids []int32, key uint64) {
	capacity := slices.Repeat([]int{len(leaders) / len(ids)}, len(ids))
	for _, id := range electFirst(ids, key, len(leaders)%len(ids)) {
		capacity[slices.Index(ids, id)]++
	}
	var moving []int
	first := int(key % uint64(len(leaders)))
	for n := range leaders {
		p := (first + n) % len(leaders)
		if i := slices.Index(ids, leaders[p]); i >= 0 && capacity[i] > 0 {
			capacity[i]--
		} else {
			moving = append(moving, p)
		}
	}
	for i, id := range ids {
		for _, p := range moving[:capacity[i]] {
			leaders[p] = id
		}
		moving = moving[capacity[i]:]
	}
}
