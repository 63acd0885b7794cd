package e2e

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/viewlayer/sharefail"
)

func TestAnOperatorSeesAndRedrivesAShareGroupsFailures(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	client.CreateTopic(t, b, "jobs", 1)
	producer := client.Kafka(t, b)
	must(t, client.ConfigureGroup(t.Context(), producer, "workers",
		"share.auto.offset.reset", "earliest", sharefail.TopicName, "dlq.jobs", sharefail.CopyRecord, "true", sharefail.RetryMin, "3600000"))
	for _, value := range []string{"bad", "slow", "good"} {
		client.Produce(t, producer, &kgo.Record{Topic: "jobs", Key: []byte(value), Value: []byte(value)})
	}
	work := func(verdicts map[string]kgo.AckStatus) {
		worker := client.Kafka(t, b, kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"))
		defer worker.Close()
		for len(verdicts) > 0 && t.Context().Err() == nil {
			worker.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) {
				verdict, isExpected := verdicts[string(r.Value)]
				if !isExpected {
					t.Fatalf("the worker got %s", r.Value)
				}
				r.Ack(verdict)
				delete(verdicts, string(r.Value))
			})
		}
		must(t, worker.FlushAcks(t.Context()))
	}
	work(map[string]kgo.AckStatus{"bad": kgo.AckReject, "slow": kgo.AckRelease, "good": kgo.AckAccept})

	must(t, b.Kill())
	must(t, b.Start())
	admin.CommandSays(t, b, "group show workers", 0, "jobs 0 0 3 2", "jobs: 1 retrying, 0 dead-lettered, 1 parked", `"dlq.jobs" cannot be used, because it does not exist`)
	admin.CommandSays(t, b, "group reset workers jobs -to latest -dry-run", 0, "skips 2 records")
	admin.CommandSays(t, b, "group reset workers jobs -to 1 -dry-run", 0, "skips 1 record", "reads 1 record")
	admin.CommandSays(t, b, "topic set jobs retention.ms=1 -dry-run", 0, "loses 3 stored records", "including 2 not yet read")
	admin.CommandSays(t, b, "trace bad", 0, "share group workers parked, delivered once")
	admin.CommandSays(t, b, "topic create dlq.jobs "+sharefail.TopicEnable+"=true", 0)
	admin.CommandSoonSays(t, b, "group show workers", "jobs: 1 retrying, 1 dead-lettered, 0 parked")
	admin.CommandSays(t, b, "trace bad", 0, "share group workers dead-lettered, delivered once")
	admin.CommandSays(t, b, "trace slow", 0, "share group workers retrying in")

	admin.CommandSays(t, b, "group redrive workers jobs", 0, "redrove 1 record")
	work(map[string]kgo.AckStatus{"bad": kgo.AckAccept})
	admin.CommandSays(t, b, "group redrive workers jobs -include retrying", 0, "redrove 1 record")
	work(map[string]kgo.AckStatus{"slow": kgo.AckAccept})
	admin.CommandSays(t, b, "group show workers", 0, "jobs 0 3 3 0")
	admin.CommandSays(t, b, "group redrive nobody jobs", 1, "nobody")
	client.ExpectFetched(t, b, "jobs", 0, []string{"bad", "slow", "good"})
	client.ExpectFetched(t, b, "dlq.jobs", 0, []string{"bad"})
}
