package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

const (
	ninePartitions = 36
	ninePace       = 250 * time.Millisecond // between two rounds of a client; each costs nine nodes
)

func TestNineNodesGrowFromThreeAndLoseTheirLeader(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	n := startNine(t, 3)
	n.killAndReturn(n.c.Nodes[rolesOf(t, n.c).leader])
	n.expectNothingLost()
}

func TestNineNodesRestartOneByOne(t *testing.T) {
	t.Parallel()
	seed.Soak(t)
	sim.Test(t)
	n := startNine(t, 9)
	for _, b := range n.c.Nodes {
		must(t, b.Restart())
		checkNextMayStop(t, b)
		n.awaitService(n.c.Nodes)
	}
	n.expectNothingLost()
}

// Each loss is the largest that leaves a majority of the nodes and a majority of the replicas.
func TestNineNodesLoseFourAtOnce(t *testing.T) {
	t.Parallel()
	seed.Soak(t)
	for _, c := range []struct{ founders, replicas int }{{3, 3}, {9, 5}} {
		t.Run(fmt.Sprint(c.replicas, "replicas"), func(t *testing.T) {
			t.Parallel()
			sim.Test(t)
			n := startNine(t, c.founders, "--set", fmt.Sprint("cluster.replicas=", c.replicas))
			random := seed.Rand(t)
			for _, role := range []string{"order", "leader"} {
				must(t, admin.AwaitTolerance(c.replicas/2, n.c.Nodes...))
				s, err := n.c.Nodes[0].Status()
				must(t, err)
				first := (&chaosWorld{workload: workload{t: t}, c: n.c}).victim(role)
				var holders, others []*harness.Broker
				rest := slices.DeleteFunc(random.Perm(9), func(i int) bool { return i == first })
				for _, i := range append([]int{first}, rest...) {
					if b := n.c.Nodes[i]; holdsReplica(s, b) {
						holders = append(holders, b)
					} else {
						others = append(others, b)
					}
				}
				n.killAndReturn(slices.Concat(holders[:c.replicas/2], others)[:4]...)
			}
			n.expectNothingLost()
		})
	}
}

func holdsReplica(s harness.ClusterStatus, b *harness.Broker) bool {
	return slices.ContainsFunc(s.Order.Holders, func(name string) bool { return strings.HasPrefix(name, b.Name) })
}

// nine is a cluster of nine nodes with a Kafka producer, and with AMQP clients that consume each
// message that they have published.
type nine struct {
	t        *testing.T
	c        *harness.Cluster
	clients  []*steadyClient // the producer is the first
	working  context.Context
	stop     func() // ends the clients after their present round
	routines sync.WaitGroup
}

// startNine founds a cluster, and lets all further nodes join at once while clients work.
func startNine(t *testing.T, founders int, args ...string) *nine {
	n := &nine{t: t, c: harness.StartCluster(t, harness.ClusterOptions{Nodes: founders, Args: args})}
	working, cancel := context.WithCancel(t.Context())
	n.working, n.stop = working, func() { cancel(); n.routines.Wait() }
	must(t, admin.AwaitSettled(n.c))
	client.CreateTopic(t, n.c.Nodes[0], "events", ninePartitions)
	for i := founders; i < 9; i++ {
		_, err := n.c.Add(fmt.Sprint("n", i+1))
		must(t, err)
	}
	producer := client.ClusterKafka(t, n.c.Nodes[0])
	n.addClient("Kafka", func(ctx context.Context, text string) error {
		var records []*kgo.Record
		for p := range int32(ninePartitions) {
			records = append(records, client.Record("events", p, text))
		}
		return producer.ProduceSync(ctx, records...).FirstErr()
	})
	addAMQP := func(from, to int) {
		for i := from; i < to; i++ {
			n.addClient("AMQP, first at "+n.c.Nodes[i].Name, amqpRounds(t, n.c, i))
		}
	}
	addAMQP(0, founders)
	n.awaitService(n.c.Nodes[:founders])
	must(t, n.c.Start())
	addAMQP(founders, 9)
	n.awaitWhole()
	return n
}

func (n *nine) addClient(name string, round roundTrip) {
	s := &steadyClient{name: name, round: round}
	n.clients = append(n.clients, s)
	n.t.Cleanup(n.stop) // runs before the client's connection is closed
	n.routines.Go(func() {
		if err := s.run(n.working, ninePace); err != nil {
			n.t.Errorf("%s: %v", name, err)
		}
	})
}

// killAndReturn kills nodes, and starts them again when the others have expired them and serve.
func (n *nine) killAndReturn(victims ...*harness.Broker) {
	for _, b := range victims {
		n.t.Logf("killing %s", b.Name)
		must(n.t, b.Kill())
	}
	survivors := slices.DeleteFunc(slices.Clone(n.c.Nodes), (*harness.Broker).Ended)
	n.awaitService(survivors)
	must(n.t, n.c.Start())
	n.awaitWhole()
}

func (n *nine) awaitWhole() {
	must(n.t, admin.AwaitSettled(n.c))
	awaitStatus(n.t, n.c.Nodes[0], "9 of 9 voting")
	n.awaitService(n.c.Nodes)
}

// awaitService waits until the nodes agree that they alone are brokers and lead equal shares of the
// partitions, and until every client has then finished a round.
func (n *nine) awaitService(nodes []*harness.Broker) {
	var askers []*kgo.Client
	for _, b := range nodes {
		asker := client.Kafka(n.t, b)
		defer asker.Close()
		askers = append(askers, asker)
	}
	await(n.t, "evenly dealt leaders", func() error {
		var agreed []int32
		for i, asker := range askers {
			leaders, err := evenLeaders(n.t.Context(), asker, len(nodes))
			if err != nil || i > 0 && !slices.Equal(leaders, agreed) {
				return errors.Join(err, fmt.Errorf("%s names %v, and the nodes before it %v", nodes[i].Name, leaders, agreed))
			}
			agreed = leaders
		}
		return nil
	})
	var before []int64
	for _, s := range n.clients {
		before = append(before, s.rounds.Load())
	}
	for i, s := range n.clients {
		s.awaitRounds(n.t, before[i]+2-s.rounds.Load()) // a round counts from its beginning
	}
}

// evenLeaders returns the leader of each partition, and an error unless so many brokers share them
// equally.
func evenLeaders(ctx context.Context, asker *kgo.Client, brokers int) (leaders []int32, err error) {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: new("events")}}
	answer, err := request.RequestWith(ctx, asker.SeedBrokers()[0])
	if err != nil {
		return nil, err
	}
	shares := map[int32]int{}
	for _, p := range answer.Topics[0].Partitions {
		leaders = append(leaders, p.Leader)
		shares[p.Leader]++
	}
	if len(answer.Brokers) != brokers {
		return leaders, fmt.Errorf("there are %d brokers, want %d", len(answer.Brokers), brokers)
	}
	for _, b := range answer.Brokers {
		if extra := shares[b.NodeID] - ninePartitions/brokers; extra < 0 || extra > 1 {
			return leaders, fmt.Errorf("the brokers' shares are %v", shares)
		}
	}
	return leaders, nil
}

// expectNothingLost checks that every node has each confirmed record once and in order.
func (n *nine) expectNothingLost() {
	n.stop()
	for _, s := range n.clients {
		n.t.Logf("%s: %d rounds, the longest took %v", s.name, s.rounds.Load(), s.longest.Round(time.Millisecond))
	}
	must(n.t, n.c.AwaitEqual(patience))
	want := slices.Repeat([]int64{n.clients[0].rounds.Load()}, ninePartitions)
	for _, b := range n.c.Nodes {
		counts := make([]int64, ninePartitions)
		for _, r := range client.FetchAll(n.t, b, "events") {
			if counts[r.Partition]++; string(r.Value) != fmt.Sprint(counts[r.Partition]) {
				n.t.Fatalf("%s has round %s as record %d of partition %d", b.Name, r.Value, counts[r.Partition], r.Partition)
			}
		}
		if !slices.Equal(counts, want) {
			n.t.Errorf("the partitions on %s have %v records, and %d were confirmed for each", b.Name, counts, want[0])
		}
	}
}
