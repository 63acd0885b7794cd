package e2e

import (
	"fmt"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

func TestTransactionsFollowPrioritiesToOtherPartitions(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	for name, versions := range map[string]*kversion.Versions{"new": kversion.Stable(), "older": kversion.V3_0_0()} {
		client.Declare(t, ch, name, amqp.Table{"x-queue-type": "quorum"})
		publishUrgent := func(body string) {
			must(t, ch.Publish("", name, false, false, amqp.Publishing{Priority: 9, Body: []byte(body)}))
			client.Ready(t, ch, name)
			must(t, b.Settle())
		}
		expect := func(bodies ...string) {
			t.Helper()
			for _, want := range bodies {
				d := client.Get(t, ch, name)
				client.ExpectFields(t, want, string(d.Body))
				must(t, d.Ack(false))
			}
			client.ExpectEmpty(t, ch, name)
		}
		publishUrgent("first")
		expect("first")
		// Partition 0 now holds priority 9, and the producer names it for records of every priority.
		c := client.Kafka(t, b, kgo.TransactionalID(name), kgo.MaxVersions(versions))
		client.Transact(t, c, "aborted", name)
		publishUrgent("not held up")
		expect("not held up")
		must(t, c.EndTransaction(t.Context(), kgo.TryAbort))
		expect()
		client.Transact(t, c, "ordinary", name)
		prioritized := func(p string) *kgo.Record {
			return &kgo.Record{Topic: name, Value: []byte(p), Headers: []kgo.RecordHeader{{Key: "x-priority", Value: []byte(p)}}}
		}
		client.Produce(t, c, prioritized("1"), prioritized("9"), prioritized("20"))
		expect()
		must(t, c.EndTransaction(t.Context(), kgo.TryCommit))
		must(t, b.Settle())
		if read := client.FetchAll(t, b, name); len(read) != 4 {
			t.Errorf("%s: Kafka reads %d records", name, len(read))
		}
		expect("20", "9", "ordinary", "1")
	}
}

func TestGroupsBeginAtTheStartOfAQueuesNewPartition(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Args: []string{"--set", "group.initial_delay=0s"}})
	conn := client.DialAMQP(t, b)
	ch, admin := client.OpenChannel(t, conn), kadm.NewClient(client.Kafka(t, b))
	client.Declare(t, ch, "quorum", amqp.Table{"x-queue-type": "quorum"})
	client.PublishConfirmed(t, conn, "quorum", "ordinary")
	client.Declare(t, ch, "grown", nil)
	client.CreateTopic(t, b, "plain", 1)
	client.Produce(t, client.Kafka(t, b, kgo.AllowAutoTopicCreation()), &kgo.Record{Topic: "adopted"})
	topics := []string{"quorum", "grown", "adopted", "plain"}
	var offsets kadm.Offsets
	for _, name := range topics {
		offsets.AddOffset(name, 0, 0, -1)
	}
	must(t, admin.CommitAllOffsets(t.Context(), "stopped", offsets))
	member := client.Kafka(t, b, kgo.ConsumerGroup("running"), kgo.ConsumeTopics(topics...), kgo.DisableAutoCommit())
	must(t, member.PollFetches(t.Context()).Err())
	must(t, b.Settle())

	must(t, ch.Publish("", "quorum", false, false, amqp.Publishing{Priority: 9}))
	client.Declare(t, ch, "adopted", amqp.Table{"x-max-priority": 1})
	client.Ready(t, ch, "quorum")
	grown, err := admin.UpdatePartitions(t.Context(), 2, "grown", "plain")
	must(t, err)
	must(t, grown.Error())
	for _, group := range []string{"stopped", "running"} {
		committed, err := admin.FetchOffsets(t.Context(), group)
		must(t, err)
		for _, name := range topics {
			o, has := committed.Lookup(name, 1)
			client.ExpectFields(t, fmt.Sprint(group, "|", name, "|", name != "plain", "|0"), group, name, has, o.At)
		}
	}
}

func TestDelaysAndPrioritiesSurviveAnAdoptionUnlessTheTopicWasRead(t *testing.T) {
	t.Parallel()
	harness.SimulateCluster(t)
	b := harness.Start(t, harness.Options{})
	c := client.Kafka(t, b, kgo.AllowAutoTopicCreation())
	for _, name := range []string{"unread", "read"} {
		for _, r := range [][3]string{{"later", "x-delay", "3600000"}, {"routine", "x-priority", "1"}, {"urgent", "x-priority", "9"}} {
			client.Produce(t, c, &kgo.Record{Topic: name, Value: []byte(r[0]), Headers: []kgo.RecordHeader{{Key: r[1], Value: []byte(r[2])}}})
		}
	}
	withoutGroup := client.Kafka(t, b, kgo.ConsumeTopics("read"))
	must(t, withoutGroup.PollRecords(t.Context(), 1).Err())
	withoutGroup.Close()
	must(t, b.Restart()) // the reader has left no offset, and may come back
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	for name, bodies := range map[string][]string{"unread": {"urgent", "routine"}, "read": {"later", "routine", "urgent"}} {
		client.Declare(t, ch, name, amqp.Table{"x-max-priority": 9})
		must(t, b.Settle())
		for _, want := range bodies {
			client.ExpectFields(t, want, string(client.Get(t, ch, name).Body))
		}
		client.ExpectEmpty(t, ch, name)
	}
}
