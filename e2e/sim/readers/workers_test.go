package readers

import (
	"errors"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// retentionRuns is long enough for retention to delete a record with retention.ms=1.
const retentionRuns = 11 * time.Minute

// startWorkers returns a broker with the topic jobs, of whose three messages a worker has taken the
// first two and acknowledged the first.
func startWorkers(t *testing.T, settings ...string) *shop {
	s := startShopWith(t, settings)
	s.says("topic create jobs")
	s.work("jobs", 1, 1)
	client.PublishConfirmed(t, client.DialAMQP(t, s.broker), "jobs", "held", "ready")
	client.Get(t, s.ch, "jobs")
	return s
}

// kafkaDeletes returns the errors of DeleteRecords up to an offset, and of DeleteTopics.
func (s *shop) kafkaDeletes(topic string, offset int64) (ofRecords, ofTopic error) {
	tool := kadm.NewClient(client.Kafka(s, s.broker))
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, offset, -1)
	trimmed, err := tool.DeleteRecords(s.Context(), offsets)
	client.Must(s, err)
	_, err = tool.DeleteTopic(s.Context(), topic)
	return trimmed.Error(), err
}

func TestKafkaAndRetentionSpareTheJobsOfATopicsWorkers(t *testing.T) {
	s := startWorkers(t)
	if ofRecords, ofTopic := s.kafkaDeletes("jobs", 2); !errors.Is(ofRecords, kerr.PolicyViolation) || !errors.Is(ofTopic, kerr.PolicyViolation) {
		t.Fatalf("DeleteRecords gives %v, and DeleteTopics %v", ofRecords, ofTopic)
	}
	s.says("topic set jobs retention.ms=1")
	time.Sleep(retentionRuns)
	s.expectRecords("jobs", 2)
	admin.AwaitAPI(t, s.broker, "overview", `"kind":"retention-held"`, "polylog queue delete")

	s.says("queue delete jobs", "itself stays")
	s.expectRecords("jobs", 2)
	client.Must(t, errors.Join(s.kafkaDeletes("jobs", 3)))
}

func TestADebuggingConsumerDoesNotEndRetentionForGood(t *testing.T) {
	s := startWorkers(t, "--set", "group.offsets_retention=10m")
	s.says("topic set jobs retention.ms=1")
	time.Sleep(retentionRuns)
	s.expectRecords("jobs", 2)
	time.Sleep(retentionRuns)
	s.expectRecords("jobs", 0)
}

func TestCompactionSparesTheJobsOfATopicsWorkers(t *testing.T) {
	s := startShop(t)
	s.says("topic create jobs cleanup.policy=compact segment.ms=1")
	producer := client.Kafka(t, s.broker)
	for _, value := range []string{"acknowledged", "waiting", "latest"} {
		r := client.Record("jobs", 0, value)
		r.Key = []byte("key")
		client.Produce(t, producer, r)
	}
	client.Must(t, client.Get(t, s.ch, "jobs").Ack(false))
	time.Sleep(2 * retentionRuns)
	client.ExpectConsumed(t, client.DialAMQP(t, s.broker), "jobs", []string{"waiting", "latest"})
}

func TestAnAMQPDeletionLeavesATopicToItsKafkaReaders(t *testing.T) {
	s := startWorkers(t)
	if waiting, err := s.ch.QueueDelete("jobs", false, false, false); waiting != 1 || err != nil {
		t.Fatalf("the deletion gives %d, %v", waiting, err)
	}
	client.Declare(t, s.ch, "jobs", nil)
	client.ExpectEmpty(t, s.ch, "jobs")
	s.expectRecords("jobs", 3)
}

func TestKafkaClientsMakeATransientQueueLast(t *testing.T) {
	s := startShop(t)
	for _, queue := range []string{"produced", "read", "plain"} {
		_, err := s.ch.QueueDeclare(queue, false, false, false, false, nil)
		client.Must(t, err)
	}
	client.Produce(t, client.Kafka(t, s.broker), client.Record("produced", 0, "m"))
	s.commit("audit", "read", 0)
	s.work("read", 1, 1)
	client.Must(t, s.broker.Kill())
	client.Must(t, s.broker.Start())
	s.expectRecords("produced", 1)
	s.expectRecords("read", 1)
	admin.LoginSays(t, s.broker, "topic show plain", 1)
}

func TestACutoverStarvesNoReaderAndItsGroupOutlastsRetention(t *testing.T) {
	s := startShop(t, "billing")
	s.says("topic create paid retention.ms=1")
	s.says("topic bind paid amq.topic paid")
	s.says("topic bind billing amq.topic paid")
	s.commit("audit", "billing", 0)
	const move = "move billing -to-group billing -topics paid"
	admin.LoginSays(t, s.broker, move, 1, `the group "audit" reads the queue itself`, "-force")
	s.says(move+" -force", `warning: the group "audit"`)

	client.Must(t, s.ch.Publish("amq.topic", "paid", false, false, amqp.Publishing{}))
	time.Sleep(retentionRuns)
	s.expectRecords("paid", 1)
	s.commit("billing", "paid", 1)
	time.Sleep(retentionRuns)
	s.expectRecords("paid", 0)
}
