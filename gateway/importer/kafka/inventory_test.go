package kafka

import "testing"

func TestAGroupWaitsUntilItsOffsetsWereReadWithTheNewPermission(t *testing.T) {
	t.Parallel()
	var k Kafka
	k.inventory.seenGroups = map[string]seenGroup{"fraud": {topics: []string{"secret"}}}
	for round, hidden := range [][]string{{"secret"}, nil, nil} {
		k.inventory.hiddenTopics = k.inventory.hiddenTopics.followedBy(hidden)
		if why := k.unreadableBlocker("fraud"); (why == "") != (round == 2) {
			t.Errorf("round %d has the obstacle %q", round, why)
		}
	}
}
