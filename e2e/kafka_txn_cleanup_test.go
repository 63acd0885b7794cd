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
)

// startCleaning starts a broker that cleans often, and creates the topic "events" with settings.
func startCleaning(t *testing.T, settings map[string]*string) (*harness.Broker, *kadm.Client) {
	b := harness.Start(t, harness.Options{Args: []string{"--set", "retention.interval=100ms"}})
	admin := kadm.NewClient(kafkaClient(t, b))
	created, err := admin.CreateTopic(t.Context(), 1, 1, settings, "events")
	must(t, errors.Join(err, created.Err))
	return b, admin
}

func TestRetentionStopsAtAnOpenTransaction(t *testing.T) {
	t.Parallel()
	b, admin := startCleaning(t, nil)
	produce(t, kafkaClient(t, b), &kgo.Record{Topic: "events", Value: []byte("old")})
	c := kafkaClient(t, b, kgo.TransactionalID("a"), kgo.TransactionTimeout(5*patience))
	transact(t, c, "open", "events")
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
	expectFields(t, "1|1", start(1), stable["events"][0].Offset)
	must(t, c.EndTransaction(t.Context(), kgo.TryCommit))
	start(2)
}

// An aborted value must not replace the committed one of its key, and a stream gets no marker.
func TestCompactionKeepsTheLastCommittedValue(t *testing.T) {
	t.Parallel()
	b, _ := startCleaning(t, map[string]*string{"cleanup.policy": new("compact"), "segment.ms": new("1"), "max.compaction.lag.ms": new("1")})
	c := kafkaClient(t, b, kgo.TransactionalID("a"))
	for _, w := range []struct {
		key, value string
		end        kgo.TransactionEndTry
	}{{"k", "old", kgo.TryCommit}, {"k", "new", kgo.TryCommit}, {"k", "aborted", kgo.TryAbort}, {"other", "last", kgo.TryCommit}} {
		must(t, c.BeginTransaction())
		produce(t, c, &kgo.Record{Topic: "events", Key: []byte(w.key), Value: []byte(w.value)})
		must(t, c.EndTransaction(t.Context(), w.end))
	}
	await(t, "compaction", func() error {
		uncommitted := kafkaClient(t, b, kgo.ConsumeTopics("events"))
		defer uncommitted.Close()
		if rs := uncommitted.PollFetches(t.Context()).Records(); len(rs) != 2 || string(rs[0].Value) == "old" {
			return fmt.Errorf("%d records are left", len(rs))
		}
		return nil
	})
	expectCommitted(t, b, "events", "new", "last")
	stream := readStream(t, b, "events", 10, "first")
	expectFields(t, "new|last", string(next(t, stream).Body), string(next(t, stream).Body))
}

func TestAQueueWithALengthLimitRefusesTransactions(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	ch := openChannel(t, dialAMQP(t, b))
	declare(t, ch, "limited", amqp.Table{"x-max-length": 10})
	c := kafkaClient(t, b, kgo.TransactionalID("a"))
	must(t, c.BeginTransaction())
	if err := c.ProduceSync(t.Context(), &kgo.Record{Topic: "limited"}).FirstErr(); !errors.Is(err, kerr.PolicyViolation) {
		t.Errorf("got %v", err)
	}
	expectEmpty(t, ch, "limited")
}

// A commit would tell the producer that its records are stored, though they went with the vhost.
func TestDeletingAVhostEndsItsTransactions(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	addVhost := func() {
		loginSays(t, b, "vhost add shop", 0)
		loginSays(t, b, "permission set guest .* .* .* -vhost shop", 0)
		loginSays(t, b, "topic create orders -vhost shop", 0)
	}
	addVhost()
	login := kgo.SASL(plain.Auth{User: "shop:guest", Pass: "guest"}.AsMechanism())
	old := kafkaClient(t, b, login, kgo.TransactionalID("a"))
	transact(t, old, "gone", "orders")
	loginSays(t, b, "vhost delete shop", 0)
	addVhost()

	listed, err := kadm.NewClient(kafkaClient(t, b, login)).ListTransactions(t.Context(), nil, nil)
	must(t, err)
	if len(listed) > 0 {
		t.Errorf("the new vhost has the transactions %v", listed)
	}
	if err := old.EndTransaction(t.Context(), kgo.TryCommit); !errors.Is(err, kerr.InvalidProducerIDMapping) {
		t.Errorf("the commit ends with %v", err)
	}
	newer := kafkaClient(t, b, login, kgo.TransactionalID("a"))
	transact(t, newer, "kept", "orders")
	must(t, newer.EndTransaction(t.Context(), kgo.TryCommit))
}
