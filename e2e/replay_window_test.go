package e2e

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// startUntilRead starts a broker whose until-read queue "orders" has three acknowledged messages.
func startUntilRead(t *testing.T, settings ...string) *harness.Broker {
	b := startKeeping(t, settings...)
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, b)), "orders", amqp.Table{"x-ack-policy": "until-read"})
	workOff(t, b, "orders", 3)
	return b
}

func TestRecordsInTheReplayWindowAreNotOutstanding(t *testing.T) {
	t.Parallel()
	b := startUntilRead(t, "group.replay_window=1h")
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	awaitStored(t, b, "orders", 3)
	if ready := client.Ready(t, ch, "orders"); ready > 0 {
		t.Errorf("the queue has %d messages", ready)
	}
	_, err := ch.QueueDelete("orders", true, true, false)
	must(t, err)
}

func TestTheReplayWindowYieldsToQuotasAndErasure(t *testing.T) {
	t.Parallel()
	b := startUntilRead(t, "group.replay_window=1h")
	admin.CallAPI(t, b.HTTP, "PUT vhost-limits/%2F/max-storage-bytes", `{"value": 100}`)
	awaitStored(t, b, "orders", 0)
	admin.AwaitAPI(t, b, "overview", `"kind":"short-replay-window"`, "storage quota")

	awaitStored(t, startUntilRead(t, "group.replay_window=1h", "storage.erase_after=10s"), "orders", 0)
}

// startWithDeleted is like startUntilRead without a window, and waits until the messages are gone.
func startWithDeleted(t *testing.T) *harness.Broker {
	b := startUntilRead(t)
	// A fetch that meets the deletion would raise read-too-late, with another detail.
	await(t, "the records are deleted", func() error {
		if first, _ := client.Bounds(t, b, "orders"); first[0] != 3 {
			return fmt.Errorf("the topic starts at %d", first[0])
		}
		return nil
	})
	return b
}

func TestGoingBackToDeletedRecordsIsReported(t *testing.T) {
	t.Parallel()
	began := time.Now().Add(-time.Second)
	b := startWithDeleted(t)
	for to, warns := range map[string]bool{"1": true, began.Format(time.RFC3339): true, "3": false, "latest": false} {
		out, status := admin.RunCommand(t, harness.Command{Args: []string{"group", "reset", "audit", "orders", "-to", to, "-http", b.HTTP}})
		if status != 0 || strings.Contains(out, "has deleted its messages before offset 3") != warns {
			t.Errorf("a reset to %s ends with %d:\n%s", to, status, out)
		}
	}
	_, err := kadm.NewClient(client.Kafka(t, b)).ListOffsetsAfterMilli(t.Context(), began.UnixMilli(), "orders")
	must(t, err)
	admin.AwaitAPI(t, b, "overview", `"kind":"read-too-late"`, "searched for a time", "group.replay_window")
}

func TestAShareGroupThatStartsBeforeTheWindowIsReported(t *testing.T) {
	t.Parallel()
	b := startWithDeleted(t)
	client.PublishConfirmed(t, client.DialAMQP(t, b), "orders", "left")
	must(t, client.ConfigureGroup(t.Context(), client.Kafka(t, b), "late", "share.auto.offset.reset", "by_duration:PT1H"))
	member := client.Kafka(t, b, kgo.ShareGroup("late"), kgo.ConsumeTopics("orders"))
	client.PollUntil(t, member, 1, func(context.Context) error { return nil })
	admin.AwaitAPI(t, b, "overview", `"kind":"read-too-late"`, `share group \"late\", which searched for a time`)
}

func TestASearchIsReportedOnlyIfItEndsRightAfterDeletedRecords(t *testing.T) {
	t.Parallel()
	b, searched := startWithDeleted(t), time.Now().Add(-time.Hour)
	producer, ch := client.Kafka(t, b), client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "stuck", amqp.Table{"x-ack-policy": "until-read"})
	// The older record follows the deleted ones in "orders", and precedes them in "stuck".
	for _, queue := range []string{"orders", "stuck"} {
		client.Produce(t, producer, &kgo.Record{Topic: queue, Timestamp: searched.Add(-time.Minute)})
	}
	held, err := ch.Consume("stuck", "", false, false, false, false, nil)
	must(t, err)
	client.Next(t, held)
	client.PublishConfirmed(t, client.DialAMQP(t, b), "stuck", "settled")
	must(t, client.Next(t, held).Ack(false))
	var overview string
	await(t, "a search in stuck is reported", func() error {
		for _, queue := range []string{"orders", "stuck"} {
			_, err := kadm.NewClient(producer).ListOffsetsAfterMilli(t.Context(), searched.UnixMilli(), queue)
			must(t, err)
		}
		overview = admin.CallAPI(t, b.HTTP, "GET overview", "")
		return client.ExpectText(overview, `deleted records of \"stuck\"`, "searched for a time")
	})
	if strings.Contains(overview, `deleted records of \"orders\"`) {
		t.Errorf("a search that has missed nothing is reported: %s", overview)
	}
}

func TestAStoppedGroupIsShownAsAReaderBeforeItsFirstCommit(t *testing.T) {
	t.Parallel()
	b := startKeeping(t)
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, b)), "orders", amqp.Table{"x-ack-policy": "until-read"})
	joinAndLeave(t, b)
	for args, want := range map[string]string{"topic show orders": "audit", "group show audit": "orders"} {
		out, _ := admin.RunCommand(t, harness.Command{Args: append(strings.Fields(args), "-http", b.HTTP)})
		if !strings.Contains(out, want) {
			t.Errorf("%s does not name %s:\n%s", args, want, out)
		}
	}
}

// joinAndLeave makes the group "audit" a reader of "orders", without a committed offset.
func joinAndLeave(t *testing.T, b *harness.Broker) {
	joined := make(chan struct{}, 1)
	consumer := client.Kafka(t, b, kgo.ConsumerGroup("audit"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { joined <- struct{}{} }))
	<-joined
	consumer.Close()
}

func TestRetentionThatOvertakesAGroupWithoutOffsetsIsReported(t *testing.T) {
	t.Parallel()
	b := startKeeping(t, "retention.interval=1s")
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, b)), "orders", amqp.Table{"x-ack-policy": "until-read"})
	joinAndLeave(t, b)
	workOff(t, b, "orders", 3)
	admin.LoginSays(t, b, "topic set orders retention.ms=1", 0)
	admin.AwaitAPI(t, b, "overview", `"kind":"overtaken"`, "missed 3 records", "retention.ms")
}
