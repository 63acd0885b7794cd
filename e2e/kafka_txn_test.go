package e2e

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/kafkatxn"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// Only the committed transaction is seen, by Kafka, AMQP, MQTT and the queue that a topic routes
// to.
func TestEveryProtocolSeesOnlyCommittedRecords(t *testing.T) {
	t.Parallel()
	for name, versions := range map[string]*kversion.Versions{"KIP-890": kversion.Stable(), "older": kversion.V3_0_0()} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := harness.Start(t, harness.Options{})
			ch := client.OpenChannel(t, client.DialAMQP(t, b))
			client.Declare(t, ch, "jobs", nil)
			client.Declare(t, ch, "copies", nil)
			must(t, ch.QueueBind("copies", "", "amq.fanout", false, nil))
			routedTopic(t, b, "events", "amq.fanout")
			subscriber := client.DialPaho(t, b, "events")
			c := client.Kafka(t, b, kgo.TransactionalID("a"), kgo.MaxVersions(versions))
			expectReady := func(want int) {
				t.Helper()
				must(t, b.Settle())
				for _, queue := range []string{"jobs", "copies", "events"} {
					client.ExpectFields(t, fmt.Sprint(queue, "|", want), queue, client.Ready(t, ch, queue))
					if want == 0 {
						client.ExpectEmpty(t, ch, queue)
					}
				}
			}
			client.Transact(t, c, "aborted", "jobs", "events")
			expectReady(0)
			must(t, c.EndTransaction(t.Context(), kgo.TryAbort))
			expectReady(0)
			client.Transact(t, c, "committed", "jobs", "events")
			expectReady(0)
			must(t, c.EndTransaction(t.Context(), kgo.TryCommit))
			expectReady(1)
			subscriber.Expect("events|committed|2||||[]|false")
			client.ExpectCommitted(t, b, "events", "committed")
			client.ExpectCommitted(t, b, "jobs", "committed")
			for _, queue := range []string{"jobs", "copies", "events"} {
				client.ExpectFields(t, "committed", string(client.Get(t, ch, queue).Body))
			}
			expectReady(0)
		})
	}
}

// An open transaction survives a kill. A newer producer aborts it and fences its producer.
func TestNewProducerFencesTheOldOne(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	client.CreateTopic(t, b, "events", 1)
	old := client.Kafka(t, b, kgo.TransactionalID("a"))
	client.Transact(t, old, "first", "events")
	must(t, errors.Join(b.Kill(), b.Start()))
	must(t, old.EndTransaction(t.Context(), kgo.TryCommit))
	client.Transact(t, old, "open", "events")
	newer := client.Kafka(t, b, kgo.TransactionalID("a"))
	client.Transact(t, newer, "second", "events")
	if old.ProduceSync(t.Context(), &kgo.Record{Topic: "events", Value: []byte("fenced")}).FirstErr() == nil {
		t.Error("a fenced producer has written")
	}
	must(t, newer.EndTransaction(t.Context(), kgo.TryCommit))
	client.ExpectCommitted(t, b, "events", "first", "second")
}

// The timeout wakes a consumer that waits behind an abandoned transaction.
func TestTimeoutFreesAQueue(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "jobs", nil)
	deliveries, err := ch.Consume("jobs", "", true, false, false, false, nil)
	must(t, err)
	client.Transact(t, client.Kafka(t, b, kgo.TransactionalID("gone"), kgo.TransactionTimeout(time.Second)), "abandoned", "jobs")
	client.PublishConfirmed(t, conn, "jobs", "behind")
	client.ExpectFields(t, "behind", string(client.Next(t, deliveries).Body))
}

// A group's offset moves with the commit of a transaction, and not with its abort.
func TestOffsetsMoveWithTheirTransaction(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{})
	client.CreateTopic(t, b, "in", 1)
	client.CreateTopic(t, b, "out", 1)
	plain := client.Kafka(t, b)
	client.Produce(t, plain, &kgo.Record{Topic: "in", Value: []byte("one")})
	s, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(b.Kafka),
		kgo.TransactionalID("a"), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("in"))
	must(t, err)
	defer s.Close()
	admin := kadm.NewClient(plain)
	for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		fetches := s.PollFetches(t.Context())
		must(t, fetches.Err())
		client.Transact(t, s.Client(), fmt.Sprint(end), "out")
		must(t, kafkatxn.SendOffset(t.Context(), s.Client(), "a", "g", fetches.Records()[0]))
		_, err := s.End(t.Context(), end)
		must(t, err)
		offsets, err := admin.FetchOffsets(t.Context(), "g")
		must(t, err)
		if o, moved := offsets.Lookup("in", 0); moved != bool(end) || moved && o.At != 1 {
			t.Fatalf("commit %v: the offsets are %v", end, offsets)
		}
	}
	client.ExpectCommitted(t, b, "out", "true")
	listed, err := admin.ListTransactions(t.Context(), nil, nil)
	must(t, err)
	described, err := admin.DescribeTransactions(t.Context(), "a")
	must(t, err)
	client.ExpectFields(t, "CompleteCommit|CompleteCommit", listed["a"].State, described["a"].State)
}
