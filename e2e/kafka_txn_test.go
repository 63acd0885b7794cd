package e2e

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/kafkatxn"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// transact begins a transaction that writes a value to each of the topics.
func transact(t *testing.T, c *kgo.Client, value string, topics ...string) {
	t.Helper()
	must(t, c.BeginTransaction())
	for _, topic := range topics {
		must(t, c.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr())
	}
}

// expectCommitted reads a topic as a consumer of committed records, up to the last value wanted.
func expectCommitted(t *testing.T, b *harness.Broker, topic string, want ...string) {
	t.Helper()
	c := kafkaClient(t, b, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	var got []string
	for len(got) < len(want) {
		fetches := c.PollFetches(t.Context())
		must(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	expectFields(t, strings.Join(want, " "), strings.Join(got, " "))
}

// Only the committed transaction is seen, by Kafka, AMQP, MQTT and the queue that a topic routes
// to.
func TestEveryProtocolSeesOnlyCommittedRecords(t *testing.T) {
	t.Parallel()
	for name, versions := range map[string]*kversion.Versions{"KIP-890": kversion.Stable(), "older": kversion.V3_0_0()} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := harness.Start(t, harness.Options{})
			ch := openChannel(t, dialAMQP(t, b))
			declare(t, ch, "jobs", nil)
			declare(t, ch, "copies", nil)
			must(t, ch.QueueBind("copies", "", "amq.fanout", false, nil))
			routedTopic(t, b, "events", "amq.fanout")
			subscriber := dialPaho(t, b, "events")
			c := kafkaClient(t, b, kgo.TransactionalID("a"), kgo.MaxVersions(versions))
			expectReady := func(want int) {
				t.Helper()
				must(t, b.Settle())
				for _, queue := range []string{"jobs", "copies", "events"} {
					expectFields(t, fmt.Sprint(queue, "|", want), queue, ready(t, ch, queue))
					if want == 0 {
						expectEmpty(t, ch, queue)
					}
				}
			}
			transact(t, c, "aborted", "jobs", "events")
			expectReady(0)
			must(t, c.EndTransaction(t.Context(), kgo.TryAbort))
			expectReady(0)
			transact(t, c, "committed", "jobs", "events")
			expectReady(0)
			must(t, c.EndTransaction(t.Context(), kgo.TryCommit))
			expectReady(1)
			subscriber.expect("events|committed|2||||[]|false")
			expectCommitted(t, b, "events", "committed")
			expectCommitted(t, b, "jobs", "committed")
			for _, queue := range []string{"jobs", "copies", "events"} {
				expectFields(t, "committed", string(get(t, ch, queue).Body))
			}
			expectReady(0)
		})
	}
}

// An open transaction survives a kill. A newer producer aborts it and fences its producer.
func TestNewProducerFencesTheOldOne(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	createTopic(t, b, "events", 1)
	old := kafkaClient(t, b, kgo.TransactionalID("a"))
	transact(t, old, "first", "events")
	must(t, errors.Join(b.Kill(), b.Start()))
	must(t, old.EndTransaction(t.Context(), kgo.TryCommit))
	transact(t, old, "open", "events")
	newer := kafkaClient(t, b, kgo.TransactionalID("a"))
	transact(t, newer, "second", "events")
	if old.ProduceSync(t.Context(), &kgo.Record{Topic: "events", Value: []byte("fenced")}).FirstErr() == nil {
		t.Error("a fenced producer has written")
	}
	must(t, newer.EndTransaction(t.Context(), kgo.TryCommit))
	expectCommitted(t, b, "events", "first", "second")
}

// The timeout wakes a consumer that waits behind an abandoned transaction.
func TestTimeoutFreesAQueue(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	conn := dialAMQP(t, b)
	ch := openChannel(t, conn)
	declare(t, ch, "jobs", nil)
	deliveries, err := ch.Consume("jobs", "", true, false, false, false, nil)
	must(t, err)
	transact(t, kafkaClient(t, b, kgo.TransactionalID("gone"), kgo.TransactionTimeout(time.Second)), "abandoned", "jobs")
	publishConfirmed(t, conn, "jobs", "behind")
	expectFields(t, "behind", string(next(t, deliveries).Body))
}

// A group's offset moves with the commit of a transaction, and not with its abort.
func TestOffsetsMoveWithTheirTransaction(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{})
	createTopic(t, b, "in", 1)
	createTopic(t, b, "out", 1)
	plain := kafkaClient(t, b)
	produce(t, plain, &kgo.Record{Topic: "in", Value: []byte("one")})
	s, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(b.Kafka),
		kgo.TransactionalID("a"), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("in"))
	must(t, err)
	defer s.Close()
	admin := kadm.NewClient(plain)
	for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		fetches := s.PollFetches(t.Context())
		must(t, fetches.Err())
		transact(t, s.Client(), fmt.Sprint(end), "out")
		must(t, kafkatxn.SendOffset(t.Context(), s.Client(), "a", "g", fetches.Records()[0]))
		_, err := s.End(t.Context(), end)
		must(t, err)
		offsets, err := admin.FetchOffsets(t.Context(), "g")
		must(t, err)
		if o, moved := offsets.Lookup("in", 0); moved != bool(end) || moved && o.At != 1 {
			t.Fatalf("commit %v: the offsets are %v", end, offsets)
		}
	}
	expectCommitted(t, b, "out", "true")
	listed, err := admin.ListTransactions(t.Context(), nil, nil)
	must(t, err)
	described, err := admin.DescribeTransactions(t.Context(), "a")
	must(t, err)
	expectFields(t, "CompleteCommit|CompleteCommit", listed["a"].State, described["a"].State)
}
