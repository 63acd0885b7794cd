package imports_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

const (
	polylogWarning  = "warning: the source is a Polylog, and this import does NOT carry:"
	polylogReminder = "warning: this import carries only a part of a Polylog"
)

func TestImportFromPolylogWarnsOfWhatItDoesNotCarry(t *testing.T) {
	t.Parallel()
	source, b := harness.Start(t, harness.Options{Alone: true, Env: harness.AnonymousLocal()}), harness.Start(t, harness.Options{Env: harness.AnonymousLocal()})
	ch := rabbitSide{t, source.AMQP, source.HTTP}.furnish(map[string]amqp.Table{
		"plain": nil, "kept": {"x-ack-policy": "until-read"}, "log": {"x-queue-type": "stream"},
		"later": {"x-queue-type": "quorum", "x-delayed-retry-type": "all", "x-delayed-retry-min": int32(3_600_000)},
	})
	must(t, publishNumbered(ch, "later", 0, 1))
	must(t, client.Get(t, ch, "later").Reject(true))
	await(t, "the retry", func() error {
		show := startInProcess(t, source, "topic show -vhost shop later")
		<-show.status
		return show.says("1 waiting for a retry")
	})
	startInProcess(t, source, "topic create -vhost shop sales").ends(t, 0)
	startInProcess(t, source, "topic create clicks").ends(t, 0)
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, source)), "jobs", nil)
	client.DialPaho(t, source, "nothing").Send(&paho.Publish{Topic: "dev/pump", Payload: []byte("on"), QoS: 1, Retain: true})

	for kind, c := range map[string]struct {
		arguments string
		status    int
		words     []string
	}{
		"rabbitmq": {"http://mover:" + sourcePassword + "@" + source.HTTP + " -vhosts shop -except-queues log", 1, []string{
			"left: topic 'sales' in vhost 'shop'", "left: the acknowledged records of queue 'kept' in vhost 'shop'",
			"left: the retries of queue 'later' in vhost 'shop'", "3 objects",
		}},
		"kafka":     {source.Kafka + " -topics clicks|jobs -acls=false", 1, []string{"the bindings of topics", "left: the queue of topic 'jobs'", "1 object"}},
		"mosquitto": {"mqtt://" + source.MQTT, 0, []string{"sessions, with their subscriptions"}},
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			for _, flag := range []string{" -dry-run", ""} {
				run := startImport(t, b, kind+" "+c.arguments+flag)
				run.ends(t, c.status, append(c.words, polylogWarning, "docs/operate/sizing.md#split-vhosts-over-clusters")...)
				if _, end, _ := strings.Cut(run.out.String(), polylogReminder); end == "" || strings.Contains(end, "warning:") {
					t.Errorf("the reminder is not at the end:\n%s", &run.out)
				}
			}
		})
	}
}

func TestImportFromPolylogDoesNotFinishBehindAnOpenTransaction(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	source, b := harness.Start(t, harness.Options{Alone: true, Env: harness.AnonymousLocal()}), harness.Start(t, harness.Options{Env: harness.AnonymousLocal()})
	rabbitSide{t, source.AMQP, source.HTTP}.furnish(nil)
	ch := client.OpenChannel(t, client.DialAMQP(t, source))
	client.Declare(t, ch, "jobs", amqp.Table{"x-ack-policy": "delete"})
	client.Declare(t, ch, "fine", amqp.Table{"x-ack-policy": "delete"})
	client.Declare(t, ch, "log", amqp.Table{"x-queue-type": "stream"})
	client.CreateTopic(t, source, "clicks", 1)
	producer, others := client.Kafka(t, source, kgo.TransactionalID("open"), kgo.TransactionTimeout(10*time.Minute)), client.Kafka(t, source)
	client.Transact(t, producer, "aborted", "jobs", "log", "clicks")
	for _, name := range []string{"jobs", "fine", "log", "clicks"} {
		client.Produce(t, others, &kgo.Record{Topic: name, Value: []byte("behind")})
	}

	const heldUp = " in vhost '/': an open Kafka transaction has held up its messages"
	line := "rabbitmq http://mover:" + sourcePassword + "@" + source.HTTP + " -vhosts / -except-queues clicks"
	importSays(t, b, line+" -dry-run", 0, "'jobs' in vhost '/' has an open Kafka transaction", "'log' in vhost '/' has an open Kafka transaction")
	kafka := startImport(t, b, "kafka "+source.Kafka+" -topics clicks -acls=false -finish")
	importSays(t, b, line+" -finish", 1, "'jobs'"+heldUp, "'log'"+heldUp, "/ fine 1 0 1 0 1 queue")
	kafka.ends(t, 1, "nothing was finished", "has an open transaction at the source")

	must(t, producer.EndTransaction(t.Context(), kgo.TryAbort))
	for _, name := range []string{"jobs", "log"} {
		client.ExpectCommitted(t, source, name, "behind")
	}
	importSays(t, b, line+" -finish", 0, "/ jobs 1 0 1 0 1 queue", "stream, finished")
	client.ExpectCommitted(t, b, "log", "behind")
}

func TestImportDoesNotFinishAStreamThatWasWrittenAfterItsCopy(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	source, b := harness.Start(t, harness.Options{Alone: true, Env: harness.AnonymousLocal()}), harness.Start(t, harness.Options{Env: harness.AnonymousLocal()})
	rabbitSide{t, source.AMQP, source.HTTP}.furnish(nil)
	there, here := client.OpenChannel(t, client.DialAMQP(t, source)), client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, there, "log", amqp.Table{"x-queue-type": "stream"})
	client.Declare(t, here, "log", amqp.Table{"x-queue-type": "stream"})
	// The command cannot get to its end while this queue is full.
	client.Declare(t, there, "slow", nil)
	client.Declare(t, here, "slow", amqp.Table{"x-max-length": int32(1), "x-overflow": "reject-publish"})
	writer := client.Kafka(t, source)
	client.Produce(t, writer, &kgo.Record{Topic: "log", Value: []byte("early")}, &kgo.Record{Topic: "slow"})
	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "slow"})

	line := "rabbitmq http://mover:" + sourcePassword + "@" + source.HTTP + " -vhosts / -definitions=false -patience 5m"
	run := startImport(t, b, line+" -finish")
	client.AwaitAppended(t, b, "log", 1)
	await(t, "the end of the copy", func() error {
		q, err := there.QueueDeclarePassive("log", true, false, false, false, nil)
		if err == nil && q.Consumers > 0 {
			err = errors.New("the stream is still read")
		}
		return err
	})
	producer := client.Kafka(t, source, kgo.TransactionalID("short"))
	client.Transact(t, producer, "late", "log")
	must(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	client.ExpectCommitted(t, source, "log", "early", "late")
	must(t, client.Get(t, here, "slow").Ack(false))
	run.ends(t, 1, "nothing was finished: 'log' in vhost '/' still gets messages")

	// Neither a transaction's marker nor an aborted message counts as a write.
	client.Transact(t, producer, "aborted", "log")
	must(t, producer.EndTransaction(t.Context(), kgo.TryAbort))
	client.ExpectCommitted(t, source, "log", "early", "late")
	importSays(t, b, line+" -finish", 0, "stream, finished")
	importSays(t, b, line+" -finish", 0, "stream, finished")
	client.ExpectCommitted(t, b, "log", "early", "late")

	client.Produce(t, writer, &kgo.Record{Topic: "log", Value: []byte("too late")})
	const written = "was written at the source after its import was finished"
	importSays(t, b, line, 0, "warning: 'log' in vhost '/' "+written)
	importSays(t, b, line+" -finish", 1, "left: stream 'log' in vhost '/': it "+written)
	importSays(t, b, line+" -finish -except-queues log", 0)
}

func TestImportFromPolylogSaysThatAQueueIsPausedOrMoved(t *testing.T) {
	t.Parallel()
	source, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{})
	ch := rabbitSide{t, source.AMQP, source.HTTP}.furnish(map[string]amqp.Table{"resting": nil, "gone": nil})
	must(t, publishNumbered(ch, "resting", 0, 1))
	must(t, publishNumbered(ch, "gone", 0, 1))
	startInProcess(t, source, "queue pause -vhost shop resting").ends(t, 0)
	startInProcess(t, source, "move -vhost shop gone -to-group billing").ends(t, 0)
	importSays(t, b, "rabbitmq http://mover:"+sourcePassword+"@"+source.HTTP+" -vhosts shop", 1,
		"'resting' in vhost 'shop': it is paused at the source", `'gone' in vhost 'shop': it is moved to the group "billing"`)
}

func TestImportFromKafkaDoesNotTakeItForPolylog(t *testing.T) {
	t.Parallel()
	fake, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "clicks"))
	must(t, err)
	t.Cleanup(fake.Close)
	run := startImport(t, harness.Start(t, harness.Options{}), "kafka "+fake.ListenAddrs()[0]+" -dry-run -acls=false")
	run.ends(t, 0, "clicks")
	if run.says(polylogWarning) == nil || run.says(polylogReminder) == nil {
		t.Errorf("the import warns of a Polylog:\n%s", &run.out)
	}
}
