package e2e

import (
	"errors"
	"fmt"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// startCleaning starts a broker that cleans often, and creates the topic "events" with settings.
func startCleaning(t *testing.T, settings map[string]*string) (*harness.Broker, *kadm.Client) {
	b := harness.Start(t, harness.Options{Args: []string{"--set", "retention.interval=100ms"}})
	admin := kadm.NewClient(client.Kafka(t, b))
	created, err := admin.CreateTopic(t.Context(), 1, 1, settings, "events")
	must(t, errors.Join(err, created.Err))
	return b, admin
}

func TestRetentionStopsAtAnOpenTransaction(t *testing.T) {
	t.Parallel()
	b, admin := startCleaning(t, nil)
	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "events", Value: []byte("old")})
	c := client.Kafka(t, b, kgo.TransactionalID("a"), kgo.TransactionTimeout(5*patience))
	client.Transact(t, c, "open", "events")
	_, err := admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{
		{Name: "retention.ms", Value: new("1")}, {Name: "segment.ms", Value: new("1")},
	}, "events")
	must(t, err)
	start := func(least int64) (offset int64) {
		await(t, "retention", func() error {
			offsets, err := admin.ListStartOffsets(t.Context(), "events")
			if offset = offsets["events"][0].Offset; err == nil && offset < least {
				err = fmt.Errorf("the first offset is %d", offset)
			}
			return err
		})
		return offset
	}
	stable, err := admin.ListCommittedOffsets(t.Context(), "events")
	must(t, err)
	client.ExpectFields(t, "1|1", start(1), stable["events"][0].Offset)
	must(t, c.EndTransaction(t.Context(), kgo.TryCommit))
	start(2)
}

// An aborted value must not replace the committed one of its key, and a stream gets no marker.
func TestCompactionKeepsTheLastCommittedValue(t *testing.T) {
	t.Parallel()
	b, _ := startCleaning(t, map[string]*string{"cleanup.policy": new("compact"), "segment.ms": new("1"), "max.compaction.lag.ms": new("1")})
	c := client.Kafka(t, b, kgo.TransactionalID("a"))
	for _, w := range []struct {
		key, value string
		end        kgo.TransactionEndTry
	}{{"k", "old", kgo.TryCommit}, {"k", "new", kgo.TryCommit}, {"k", "aborted", kgo.TryAbort}, {"other", "last", kgo.TryCommit}} {
		must(t, c.BeginTransaction())
		client.Produce(t, c, &kgo.Record{Topic: "events", Key: []byte(w.key), Value: []byte(w.value)})
		must(t, c.EndTransaction(t.Context(), w.end))
	}
	await(t, "compaction", func() error {
		uncommitted := client.Kafka(t, b, kgo.ConsumeTopics("events"))
		defer uncommitted.Close()
		if rs := uncommitted.PollFetches(t.Context()).Records(); len(rs) != 2 || string(rs[0].Value) == "old" {
			return fmt.Errorf("%d records are left", len(rs))
		}
		return nil
	})
	client.ExpectCommitted(t, b, "events", "new", "last")
	stream := client.ReadStream(t, b, "events", 10, "first")
	client.ExpectFields(t, "new|last", string(client.Next(t, stream).Body), string(client.Next(t, stream).Body))
}

func TestAQueueWithALengthLimitRefusesTransactions(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "limited", amqp.Table{"x-max-length": 10})
	c := client.Kafka(t, b, kgo.TransactionalID("a"))
	must(t, c.BeginTransaction())
	if err := c.ProduceSync(t.Context(), &kgo.Record{Topic: "limited"}).FirstErr(); !errors.Is(err, kerr.PolicyViolation) {
		t.Errorf("got %v", err)
	}
	client.ExpectEmpty(t, ch, "limited")
}

// A commit would tell the producer that its records are stored, though they went with the vhost.
func TestDeletingAVhostEndsItsTransactions(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	addVhost := func() {
		admin.LoginSays(t, b, "vhost add shop", 0)
		admin.LoginSays(t, b, "permission set guest .* .* .* -vhost shop", 0)
		admin.LoginSays(t, b, "topic create orders -vhost shop", 0)
	}
	addVhost()
	login := kgo.SASL(plain.Auth{User: "shop:guest", Pass: "guest"}.AsMechanism())
	old := client.Kafka(t, b, login, kgo.TransactionalID("a"))
	client.Transact(t, old, "gone", "orders")
	admin.LoginSays(t, b, "vhost delete shop", 0)
	addVhost()

	listed, err := kadm.NewClient(client.Kafka(t, b, login)).ListTransactions(t.Context(), nil, nil)
	must(t, err)
	if len(listed) > 0 {
		t.Errorf("the new vhost has the transactions %v", listed)
	}
	if err := old.EndTransaction(t.Context(), kgo.TryCommit); !errors.Is(err, kerr.InvalidProducerIDMapping) {
		t.Errorf("the commit ends with %v", err)
	}
	newer := client.Kafka(t, b, login, kgo.TransactionalID("a"))
	client.Transact(t, newer, "kept", "orders")
	must(t, newer.EndTransaction(t.Context(), kgo.TryCommit))
}
