package groups

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// BenchmarkRebalance has 100 franz-go clients with the new protocol share 1,000 partitions, and
// reports the longest time from a change until each member has its even share. It fails if two
// members ever own one partition.
func BenchmarkRebalance(b *testing.B) {
	b.Run("one-node", func(b *testing.B) { rebalance(b, harness.Start(b, harness.Options{Alone: true}).Kafka) })
	b.Run("three-nodes", func(b *testing.B) {
		rebalance(b, harness.StartCluster(b, harness.ClusterOptions{Nodes: 3}).Nodes[0].Kafka)
	})
}

// ownership is what the members of a group believe that they own.
type ownership struct {
	b       *testing.B
	address string
	members []*kgo.Client

	mu     sync.Mutex
	owners map[int32]*kgo.Client // by partition
}

const groupMembers, groupPartitions = 100, 1000

func (o *ownership) assigned(_ context.Context, member *kgo.Client, topics map[string][]int32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, p := range topics[queueName] {
		if o.owners[p] != nil {
			o.b.Errorf("partition %d has two owners", p)
		}
		o.owners[p] = member
	}
}

func (o *ownership) revoked(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, p := range topics[queueName] {
		delete(o.owners, p)
	}
}

func (o *ownership) isEven() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	shares := map[*kgo.Client]int{}
	for _, member := range o.owners {
		shares[member]++
	}
	least, owned := groupPartitions/len(o.members), 0
	for _, member := range o.members {
		if n := shares[member]; n < least || n > least+1 {
			return fmt.Errorf("a member has %d partitions", n)
		}
		owned += shares[member]
	}
	if owned < groupPartitions {
		return fmt.Errorf("the members have %d partitions", owned)
	}
	return nil
}

// resize starts or closes members, and returns how long the group took to settle.
func (o *ownership) resize(members int) time.Duration {
	began := time.Now()
	for len(o.members) < members {
		member, err := kgo.NewClient(kgo.SeedBrokers(o.address), kgo.ConsumerGroup("workers"), kgo.ConsumeTopics(queueName), kgo.ServerSideBalancer(),
			kgo.OnPartitionsAssigned(o.assigned), kgo.OnPartitionsRevoked(o.revoked), kgo.OnPartitionsLost(o.revoked))
		must(o.b, err)
		o.b.Cleanup(member.Close)
		o.members = append(o.members, member)
	}
	var closing sync.WaitGroup
	defer closing.Wait()
	for _, member := range o.members[members:] {
		closing.Go(member.Close)
	}
	o.members = o.members[:members]
	must(o.b, harness.Await(patience, "even shares", o.isEven))
	return time.Since(began)
}

func rebalance(b *testing.B, address string) {
	admin, err := kadm.NewOptClient(kgo.SeedBrokers(address))
	must(b, err)
	defer admin.Close()
	_, err = admin.CreateTopic(b.Context(), groupPartitions, 1, nil, queueName)
	must(b, err)
	o := &ownership{b: b, address: address, owners: map[int32]*kgo.Client{}}
	longest := map[string]time.Duration{"start": o.resize(groupMembers)}
	for b.Loop() {
		for name, members := range map[string]int{"one": groupMembers - 1, "half": groupMembers / 2} {
			longest[name+"-leaving"] = max(longest[name+"-leaving"], o.resize(members))
			longest[name+"-joining"] = max(longest[name+"-joining"], o.resize(groupMembers))
		}
	}
	for change, took := range longest {
		b.ReportMetric(took.Seconds(), "s/"+change)
	}
}
