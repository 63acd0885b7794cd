package group

import (
	"cmp"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// The names of the assignors. Members of consumer groups choose between the first two.
const (
	uniformAssignor = "uniform"
	rangeAssignor   = "range"
	shareAssignor   = "simple"
)

// assignors return a target for each member.
var assignors = map[string]func(*demand) [][]TopicPartition{
	uniformAssignor: assignUniformly, rangeAssignor: assignRanges, shareAssignor: assignAll,
}

type demand struct {
	topics   []demandedTopic
	previous [][]TopicPartition // each member's target until now
}

type demandedTopic struct {
	id         topic.ID
	partitions int
	members    []int // the subscribers, in an order that does not change when a static member restarts
}

// chooseAssignor returns the assignor that most members ask for.
func (g *group) chooseAssignor() string {
	if g.kind == Share {
		return shareAssignor
	}
	votes := map[string]int{}
	for _, m := range g.members {
		votes[m.assignor]++
	}
	if votes[rangeAssignor] > votes[uniformAssignor] {
		return rangeAssignor
	}
	return uniformAssignor
}

func (g *group) subscribers() *demand {
	d, byName := &demand{previous: make([][]TopicPartition, len(g.members))}, map[string][]int{}
	for _, m := range slices.SortedFunc(slices.Values(g.members), func(a, b *member) int {
		return cmp.Or(cmp.Compare(a.instance, b.instance), cmp.Compare(a.id, b.id))
	}) {
		d.previous[m.slot] = m.target
		for _, name := range m.all() {
			byName[name] = append(byName[name], m.slot)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		if t := g.topics[name]; t != nil {
			d.topics = append(d.topics, demandedTopic{t.ID, len(t.Shards), byName[name]})
		}
	}
	return d
}

// assignAll gives every partition to each of its subscribers.
func assignAll(d *demand) [][]TopicPartition {
	targets := make([][]TopicPartition, len(d.previous))
	for _, t := range d.topics {
		for _, m := range t.members {
			targets[m] = appendRange(targets[m], t.id, 0, t.partitions)
		}
	}
	return targets
}

// assignRanges splits each topic into consecutive ranges. Topics with the same subscribers and the
// same number of partitions are split alike, so that a member can join their records by key.
func assignRanges(d *demand) [][]TopicPartition {
	targets := make([][]TopicPartition, len(d.previous))
	for _, t := range d.topics {
		each, extra := t.partitions/len(t.members), t.partitions%len(t.members)
		for i, m := range t.members {
			targets[m] = appendRange(targets[m], t.id, i*each+min(i, extra), (i+1)*each+min(i+1, extra))
		}
	}
	return targets
}

func appendRange(list []TopicPartition, id topic.ID, from, to int) []TopicPartition {
	for p := from; p < to; p++ {
		list = append(list, TopicPartition{id, int32(p)})
	}
	return list
}

// assignUniformly gives all members about the same number of partitions, and moves as few as it
// can. Afterwards no member has two more than another member that could take one of them.
func assignUniformly(d *demand) [][]TopicPartition {
	b := balance{targets: make([][]TopicPartition, len(d.previous)), topics: map[topic.ID]*demandedTopic{}}
	type subscription struct {
		member int
		topic  topic.ID
	}
	subscribes := map[subscription]bool{}
	for i, t := range d.topics {
		b.topics[t.id] = &d.topics[i]
		for _, m := range t.members {
			subscribes[subscription{m, t.id}] = true
		}
	}
	kept := partitions{}
	for m, previous := range d.previous {
		for _, p := range previous {
			if subscribes[subscription{m, p.Topic}] && int(p.Partition) < b.topics[p.Topic].partitions {
				b.targets[m], kept[p] = append(b.targets[m], p), 0
			}
		}
	}
	// Topics with few subscribers come first, because the others can fill the gaps.
	for _, t := range slices.SortedStableFunc(slices.Values(d.topics), func(x, y demandedTopic) int { return len(x.members) - len(y.members) }) {
		for _, p := range appendRange(nil, t.id, 0, t.partitions) {
			if !kept.has(p) {
				m := b.leastLoaded(t.members)
				b.targets[m] = append(b.targets[m], p)
			}
		}
	}
	for b.level() {
	}
	return b.targets
}

type balance struct {
	targets [][]TopicPartition
	topics  map[topic.ID]*demandedTopic
}

func (b *balance) leastLoaded(members []int) int {
	return slices.MinFunc(members, func(x, y int) int { return len(b.targets[x]) - len(b.targets[y]) })
}

// level moves partitions away from the most loaded members, and reports whether it moved any.
func (b *balance) level() (moved bool) {
	stuck := make([]bool, len(b.targets))
	for {
		from, most, least := -1, 0, len(b.targets[0])
		for m, target := range b.targets {
			least = min(least, len(target))
			if len(target) > most && !stuck[m] {
				from, most = m, len(target)
			}
		}
		if most <= least+1 {
			return moved
		}
		if b.give(from, least) {
			moved = true
		} else {
			stuck[from] = true
		}
	}
}

// give moves one partition of a member to the least loaded member that can take it, if that has at
// least two fewer. It prefers the most recently added partitions, which the member may not have
// received yet.
func (b *balance) give(from, least int) bool {
	list := b.targets[from]
	at, to, load := -1, -1, len(list)-1
	for i := len(list) - 1; i >= 0 && load > least; i-- {
		if i+1 < len(list) && list[i].Topic == list[i+1].Topic {
			continue
		}
		if m := b.leastLoaded(b.topics[list[i].Topic].members); len(b.targets[m]) < load {
			at, to, load = i, m, len(b.targets[m])
		}
	}
	if at >= 0 {
		b.targets[to] = append(b.targets[to], list[at])
		b.targets[from] = slices.Delete(list, at, at+1)
	}
	return at >= 0
}
