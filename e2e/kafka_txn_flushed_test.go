package e2e

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// flusher is a transactional producer of the topic "results", which has three partitions and is
// routed by amq.topic. In a cluster each partition has another leader.
type flusher struct {
	*kgo.Client
	t    *testing.T
	b    *harness.Broker
	ch   *amqp.Channel
	sent int
}

func newFlusher(t *testing.T, b *harness.Broker) *flusher {
	client.CreateTopic(t, b, "results", 3)
	must(t, trySettings(t, b, "results", "route.exchange=amq.topic"))
	c := client.Kafka(t, b, kgo.TransactionalID("sink"), kgo.MaxVersions(kversion.V3_9_0()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	must(t, c.BeginTransaction())
	return &flusher{Client: c, t: t, b: b, ch: client.OpenChannel(t, client.DialAMQP(t, b))}
}

func (f *flusher) bind(queue, key string, args amqp.Table) {
	client.Declare(f.t, f.ch, queue, args)
	must(f.t, f.ch.QueueBind(queue, key, "amq.topic", false, nil))
}

// flush sends records with new ids, to the partitions in turn.
func (f *flusher) flush(count, size int) error {
	records := make([]*kgo.Record, count)
	for i := range records {
		records[i] = &kgo.Record{
			Topic: "results", Partition: int32(f.sent % 3), Key: []byte([]string{"paid", "sent"}[f.sent%2]), Value: make([]byte, size),
			Headers: []kgo.RecordHeader{{Key: "message-id", Value: fmt.Append(nil, f.sent)}},
		}
		f.sent++
	}
	return f.ProduceSync(f.t.Context(), records...).FirstErr()
}

func (f *flusher) end(how kgo.TransactionEndTry) {
	f.t.Helper()
	must(f.t, errors.Join(f.EndTransaction(f.t.Context(), how), f.BeginTransaction()))
}

func (f *flusher) expectReady(queue string, want int) {
	f.t.Helper()
	must(f.t, f.b.Settle())
	client.ExpectFields(f.t, fmt.Sprint(queue, "|", want), queue, client.Ready(f.t, f.ch, queue))
}

func (f *flusher) expectRefusal(err error, reason string) {
	f.t.Helper()
	if !errors.Is(err, kerr.PolicyViolation) {
		f.t.Fatalf("the flush ends with %v", err)
	}
	await(f.t, "the reason in the log", func() error {
		if !strings.Contains(f.b.Log(), reason) {
			return errors.New(f.b.Log())
		}
		return nil
	})
}

// commitAnew commits as Flink does after a crash: with the producer's id and epoch alone.
func (f *flusher) commitAnew(id int64, epoch int16) error {
	req := kmsg.EndTxnRequest{TransactionalID: "sink", ProducerID: id, ProducerEpoch: epoch, Commit: true}
	res, err := req.RequestWith(f.t.Context(), client.Kafka(f.t, f.b, kgo.MaxVersions(kversion.V3_9_0())))
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(res.ErrorCode)
}

func TestABatchIsRefusedIfItsTransactionWouldNotFitAQueue(t *testing.T) {
	t.Parallel()
	for name, limit := range map[string]amqp.Table{"messages": {"x-max-length": 10}, "bytes": {"x-max-length-bytes": 200}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			harness.SimulateCluster(t)
			f := newFlusher(t, harness.Start(t, harness.Options{}))
			limit["x-overflow"], limit["x-dead-letter-exchange"], limit["x-dead-letter-routing-key"] = "reject-publish-dlx", "", "dead"
			client.Declare(t, f.ch, "dead", nil)
			f.bind("limited", "#", limit)
			must(t, errors.Join(f.flush(6, 20), f.flush(4, 20)))
			f.expectRefusal(f.flush(1, 20), "queue 'limited' in vhost '/' would exceed")
			f.end(kgo.TryAbort)
			must(t, f.flush(7, 20)) // the total has ended with its transaction
			f.end(kgo.TryCommit)
			must(t, f.flush(3, 20))
			f.end(kgo.TryCommit)
			f.expectReady("limited", 10)
			f.expectRefusal(f.flush(1, 20), "would exceed")
			f.expectReady("dead", 0) // it must not show a record that was never committed
		})
	}
}

func TestADuplicateTakesNoRoomInAKafkaTransaction(t *testing.T) {
	t.Parallel()
	harness.SimulateCluster(t)
	f := newFlusher(t, harness.Start(t, harness.Options{}))
	f.bind("limited", "#", amqp.Table{"x-max-length": 4, "x-overflow": "reject-publish", "x-message-deduplication": true})
	must(t, f.flush(3, 1))
	f.end(kgo.TryCommit)
	f.sent = 0
	must(t, errors.Join(f.flush(3, 1), f.flush(1, 1)))
	f.end(kgo.TryCommit)
	f.expectReady("limited", 4)
}

func TestABatchIsRefusedIfItsTransactionHasTooManyIDs(t *testing.T) {
	t.Parallel()
	harness.SimulateCluster(t)
	f := newFlusher(t, harness.Start(t, harness.Options{}))
	f.bind("unique", "#", amqp.Table{"x-message-deduplication": true})
	must(t, f.flush(4000, 1))
	f.end(kgo.TryCommit)
	f.expectReady("unique", 4000)
	must(t, f.flush(4000, 1))
	f.expectRefusal(f.flush(1, 1), "more than 4000 messages with an id")
}

func TestAFlushedTransactionCommitsWhateverHappensMeanwhile(t *testing.T) {
	t.Parallel()
	harness.SimulateCluster(t)
	f := newFlusher(t, harness.Start(t, harness.Options{}))
	f.bind("limited", "#", amqp.Table{"x-max-length": 6, "x-overflow": "reject-publish"})
	f.bind("checked", "#", nil)
	must(t, errors.Join(f.flush(6, 1), f.ch.Confirm(false)))
	id, epoch, err := f.ProducerID(t.Context())
	must(t, err)
	for range 6 {
		client.NewConfirmer(t, f.ch).Sends("", "limited", amqp.Publishing{DeliveryMode: amqp.Persistent}, true)
	}
	must(t, trySettings(t, f.b, "checked", "schema.validation=payload", "schema.invalid=refuse"))
	must(t, errors.Join(f.b.Kill(), f.b.Start()))
	f.ch = client.OpenChannel(t, client.DialAMQP(t, f.b))
	must(t, errors.Join(f.commitAnew(id, epoch), f.commitAnew(id, epoch)))
	f.expectReady("limited", 12)
	f.expectReady("checked", 0)
	f.expectReady("checked-invalid", 6)
}

func TestTheTotalOfATransactionOutlastsARestart(t *testing.T) {
	t.Parallel()
	harness.SimulateCluster(t)
	f := newFlusher(t, harness.Start(t, harness.Options{}))
	f.bind("limited", "#", amqp.Table{"x-max-length": 6, "x-overflow": "reject-publish"})
	must(t, f.flush(6, 1))
	must(t, errors.Join(f.b.Kill(), f.b.Start()))
	f.expectRefusal(f.flush(1, 1), "would exceed")
}

func TestOffsetsThatTheCommitCouldNotHoldAreRefused(t *testing.T) {
	t.Parallel()
	harness.SimulateCluster(t)
	const partitions = 100
	f := newFlusher(t, harness.Start(t, harness.Options{}))
	client.CreateTopic(t, f.b, "input", partitions)
	must(t, f.flush(1, 1))
	id, epoch, err := f.ProducerID(t.Context())
	must(t, err)
	offsets := kmsg.TxnOffsetCommitRequestTopic{Topic: "input"}
	for p := range int32(partitions) {
		offsets.Partitions = append(offsets.Partitions, kmsg.TxnOffsetCommitRequestTopicPartition{
			Partition: p, Offset: 1, LeaderEpoch: -1, Metadata: new(strings.Repeat("m", 4000)),
		})
	}
	send := func(group int) error {
		res, err := (&kmsg.TxnOffsetCommitRequest{
			TransactionalID: "sink", ProducerID: id, ProducerEpoch: epoch, Group: fmt.Sprint(group), Generation: -1,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{offsets},
		}).RequestWith(t.Context(), f)
		must(t, err)
		return kerr.ErrorForCode(res.Topics[0].Partitions[0].ErrorCode)
	}
	for group := range 12 {
		must(t, send(group))
	}
	must(t, errors.Join(f.b.Settle(), send(11))) // an offset that is replaced counts once
	if err := send(12); !errors.Is(err, kerr.PolicyViolation) {
		t.Fatalf("offsets beyond 5 MiB: %v", err)
	}
	f.end(kgo.TryCommit)
	stored, err := kadm.NewClient(f.Client).FetchOffsets(t.Context(), "11")
	must(t, err)
	client.ExpectFields(t, fmt.Sprint(partitions), len(stored["input"]))
}

// The records change their partition by their priority, and one exchange delays them.
func TestAFlushedTransactionCommitsWithPrioritiesAndDelays(t *testing.T) {
	t.Parallel()
	harness.SimulateCluster(t)
	f := newFlusher(t, harness.Start(t, harness.Options{}))
	client.Declare(t, f.ch, "urgent", amqp.Table{"x-max-priority": 2})
	client.Declare(t, f.ch, "later", nil)
	f.bind("limited", "#", amqp.Table{"x-max-priority": 2, "x-max-length": 3, "x-overflow": "reject-publish"})
	must(t, errors.Join(
		trySettings(t, f.b, "urgent", "route.exchange=amq.topic"),
		f.ch.ExchangeDeclare("delayed", "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "fanout"}),
		f.ch.ExchangeBind("delayed", "#", "amq.topic", false, nil), f.ch.QueueBind("later", "", "delayed", false, nil),
	))
	send := func(priority string) error {
		headers := []kgo.RecordHeader{{Key: "x-priority", Value: []byte(priority)}}
		return f.ProduceSync(t.Context(), &kgo.Record{Topic: "urgent", Headers: headers}).FirstErr()
	}
	delayed := &kgo.Record{Topic: "results", Headers: []kgo.RecordHeader{{Key: "x-delay", Value: []byte("1")}}}
	must(t, errors.Join(send("0"), send("2"), f.ProduceSync(t.Context(), delayed).FirstErr()))
	f.end(kgo.TryCommit)
	f.expectReady("limited", 3)
	f.expectReady("urgent", 2)
	await(t, "the delayed message", func() error {
		if n := client.Ready(t, f.ch, "later"); n != 3 {
			return fmt.Errorf("%d messages are ready", n)
		}
		return nil
	})
	f.expectRefusal(send("1"), "would exceed")
}
