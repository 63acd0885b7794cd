package oracle

import (
	"fmt"
	"math/rand/v2"
)

// kafkaCompany is what a seed draws. Both plays take the same steps.
type kafkaCompany struct {
	topics []topicKind
	groups []groupKind
	steps  []kafkaStep
}

type topicKind struct {
	partitions    int32
	transactional bool // its producer commits each record by itself, and aborts some
	compacted     bool // it is read as a table, and by no group
}

type groupKind struct {
	topics []int
	habit  habit
}

// habit is how a group keeps its place.
type habit string

const (
	commits      habit = "commits"
	keepsOffsets habit = "stores its offsets itself"
	onlyListens  habit = "is a member that never commits"
)

// kafkaStep has a verb of kafkaVerbs, which takes the topic or the group.
type kafkaStep struct {
	verb            string
	topic, group, n int
}

func (s kafkaStep) String() string {
	if kafkaVerbs[s.verb].ofGroup {
		return fmt.Sprintf("%s g%d %d", s.verb, s.group, s.n)
	}
	return fmt.Sprintf("%s t%d %d", s.verb, s.topic, s.n)
}

const kafkaSteps = 28

func drawKafkaCompany(r *rand.Rand) (c kafkaCompany) {
	for range 2 {
		c.topics = append(c.topics, topicKind{partitions: 1 + r.Int32N(2), transactional: r.IntN(2) == 0})
	}
	if r.IntN(2) == 0 {
		c.topics = append(c.topics, topicKind{partitions: 1, compacted: true})
	}
	for _, h := range []habit{commits, commits, []habit{commits, keepsOffsets, onlyListens}[r.IntN(3)]} {
		c.groups = append(c.groups, groupKind{r.Perm(2)[:1+r.IntN(2)], h})
	}
	var deck []string
	for _, verb := range sortedVerbs() {
		for range kafkaVerbs[verb].weight {
			deck = append(deck, verb)
		}
	}
	// Most steps concern one topic, so that its history gets deep enough for a second move.
	favourite := r.IntN(len(c.topics))
	for range kafkaSteps {
		s := kafkaStep{deck[r.IntN(len(deck))], favourite, r.IntN(len(c.groups)), 1 + r.IntN(8)}
		if r.IntN(3) == 0 {
			s.topic = r.IntN(len(c.topics))
		}
		c.steps = append(c.steps, s)
	}
	return c
}
