package kafka

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/group"
)

func TestLeadersAreEvenAndOnlyThoseOfALostBrokerMove(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 2))
	deal := func(ids []int32, key uint64, partitions int) []int32 {
		leaders, shares := assignLeaders(ids, key, partitions), make([]int, len(ids))
		for _, id := range leaders {
			shares[slices.Index(ids, id)]++
		}
		if slices.Max(shares) > slices.Min(shares)+1 {
			t.Fatalf("the brokers %v lead %v partitions", ids, shares)
		}
		return leaders
	}
	for partitions := 1; partitions <= 64; partitions++ {
		key := r.Uint64()
		deal([]int32{0, 2, 5, 1000}, key, partitions)
		for ids := []int32{1, 2, 3, 4, 5, 6, 7, 8, 9}; len(ids) > 1; ids = ids[:len(ids)-1] {
			before := deal(ids, key, partitions)
			for i, lost := range ids {
				for p, id := range deal(slices.Concat(ids[:i], ids[i+1:]), key, partitions) {
					if id != before[p] && before[p] != lost {
						t.Fatalf("%d of %v is lost, and partition %d of %d moves from %d to %d", lost, ids, p, partitions, before[p], id)
					}
				}
			}
		}
	}
}

func TestFirstPartitionsAreSpreadOverTheBrokers(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 2))
	for _, partitions := range []int{2, 12} {
		var leads [3]int
		for range 900 {
			leads[assignLeaders([]int32{1, 2, 3}, r.Uint64(), partitions)[0]-1]++
		}
		if slices.Min(leads[:]) < 250 {
			t.Errorf("the brokers lead the first of %d partitions in %v topics", partitions, leads)
		}
	}
}

func TestNewPartitionsMoveNoLeaderAmongThreeBrokers(t *testing.T) {
	t.Parallel()
	for key := range uint64(20) {
		grown := assignLeaders([]int32{1, 2, 3}, key, 64)
		if first := group.Elect([]int32{1, 2, 3}, key); grown[0] != first {
			t.Fatalf("a single partition moves from %d to %d", first, grown[0])
		}
		for partitions := 2; partitions < len(grown); partitions++ {
			if before := assignLeaders([]int32{1, 2, 3}, key, partitions); !slices.Equal(before, grown[:partitions]) {
				t.Fatalf("the leaders %v become %v", before, grown)
			}
		}
	}
}
