package faults

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/sharefail"
)

// A crash can lose the response to an acceptance. So a record without a dead letter need only have
// been tried, but a confirmed acceptance excludes a dead letter and a second confirmation.
func TestRealShareConsumersEndEachRecordOnceAfterOutages(t *testing.T) {
	seed.Soak(t)
	random := seed.Rand(t)
	c := harness.StartCluster(t, harness.ClusterOptions{})
	must(t, admin.AwaitSettled(c))
	first := c.Nodes[0]
	client.CreateTopic(t, first, "jobs", outagePartitions)
	admin.LoginSays(t, first, "topic create dlq.jobs "+sharefail.TopicEnable+"=true", 0)
	producer := client.ClusterKafka(t, first, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	must(t, client.ConfigureGroup(t.Context(), producer, "workers", "share.auto.offset.reset", "earliest",
		sharefail.TopicName, "dlq.jobs", sharefail.CopyRecord, "true", sharefail.RetryMin, "200", sharefail.RetryMax, "1000"))
	brokers := c.Nodes[0].Kafka + "," + c.Nodes[1].Kafka + "," + c.Nodes[2].Kafka
	clients := &outageClients{t: t, done: map[string]map[int]int{}}
	clients.start("bin/clients/python/bin/python", "e2e/clients/python/failures.py", brokers)
	clients.start("bash", "e2e/clients/java/run.sh", "e2e/clients/java/Failures.java", brokers)

	feeding, stopFeeding := context.WithCancel(t.Context())
	defer stopFeeding()
	total, fed := 0, make(chan error, 1)
	go func() {
		results := kgo.AbortingFirstErrPromise(producer)
		for ; feeding.Err() == nil; total++ {
			producer.Produce(t.Context(), client.Record("jobs", int32(total%outagePartitions), strconv.Itoa(total)), results.Promise())
			time.Sleep(10 * time.Millisecond)
		}
		fed <- results.Err()
	}()
	bothWork := func() {
		goals := map[string]int{}
		for _, name := range []string{"java", "librdkafka"} {
			clients.await(name+" to accept more records", func() error {
				if goals[name] == 0 {
					goals[name] = len(clients.done[name]) + 20
				}
				if len(clients.done[name]) < goals[name] {
					return fmt.Errorf("it has accepted %d", len(clients.done[name]))
				}
				return nil
			})
		}
	}
	for _, count := range []int{1, 2, 1, 3, 1} {
		bothWork()
		nodes := random.Perm(3)[:count]
		for _, i := range nodes {
			must(t, c.Nodes[i].Kill())
		}
		time.Sleep(time.Duration(random.IntN(14)) * time.Second) // a node may expire
		started := make(chan error)
		for _, i := range nodes { // at once, because none is ready without a majority
			go func() { started <- c.Nodes[i].Start() }()
		}
		for range nodes {
			must(t, <-started)
		}
		must(t, admin.AwaitSettled(c))
	}
	bothWork()
	stopFeeding()
	must(t, <-fed)
	must(t, c.AwaitEqual(patience))
	must(t, harness.Await(outagePatience, "the lag to reach 0", func() error { return admin.CheckLogin(t, first, "group list", 0, "workers 2 0") }))
	must(t, first.Settle())

	letters := map[int]int{}
	for _, r := range client.FetchAll(t, first, "dlq.jobs") {
		n, err := strconv.Atoi(string(r.Value))
		must(t, err)
		letters[n]++
	}
	clients.await("each record to be accepted or dead-lettered", func() error {
		for n := range total {
			if letters[n] == 0 && clients.done["tried"][n] == 0 {
				return fmt.Errorf("record %d of %d is neither", n, total)
			}
		}
		return nil
	})
	clients.mu.Lock()
	defer clients.mu.Unlock()
	for n := range total {
		if java, other := clients.done["java"][n], clients.done["librdkafka"][n]; java+other+letters[n] > 1 {
			t.Errorf("record %d has %d dead letters, %d acceptances by Java and %d by librdkafka", n, letters[n], java, other)
		}
	}
	t.Logf("of %d records, Java accepted %d and librdkafka %d, and %d are dead letters", total, len(clients.done["java"]), len(clients.done["librdkafka"]), len(letters))
}
