package scaleout

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

const (
	laneCount = 36 // three, six and nine nodes get equal shares
	unreadMax = 2  // messages of a lane; the limit keeps readers current
)

// lane is a partition or a queue, with one writer and one reader.
type lane struct {
	write func(ctx context.Context, body []byte) error // returns after the confirm
	read  chan []byte
}

// load creates a plain or a direct topic, or such queues, and connects their clients.
type load func(t *testing.T, c *harness.Cluster, mode string) []lane

// kafkaLanes has a producer for each partition of a topic, and one consumer for all partitions.
func kafkaLanes(t *testing.T, c *harness.Cluster, mode string) (lanes []lane) {
	first, topic := c.Nodes[0], mode
	settings := map[string]*string{"remote.storage.enable": new("true")}
	if mode == direct {
		settings["remote.write"] = new(direct)
	}
	_, err := kadm.NewClient(client.Kafka(t, first)).CreateTopic(t.Context(), laneCount, 1, settings, topic)
	must(t, err)
	for p := range int32(laneCount) {
		producer := client.ClusterKafka(t, first, kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()),
			kgo.ProduceRequestTimeout(client.Patience), kgo.AllowIdempotentProduceCancellation())
		lanes = append(lanes, lane{func(ctx context.Context, body []byte) error {
			return producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: p, Value: body}).FirstErr()
		}, make(chan []byte, unreadMax)})
	}
	consumer := client.ClusterKafka(t, first, kgo.ConsumeTopics(topic))
	go func() {
		for t.Context().Err() == nil {
			for r := range consumer.PollFetches(t.Context()).RecordsAll() {
				lanes[r.Partition].read <- r.Value
			}
		}
	}()
	return lanes
}

// queueLanes has AMQP queues. The publisher and the consumer of a queue use the same node.
func queueLanes(t *testing.T, c *harness.Cluster, mode string) (lanes []lane) {
	args := amqp.Table{"x-remote-storage-enable": true}
	if mode == direct {
		args["x-remote-write"] = direct
	}
	for i := range laneCount {
		b, queue := c.Nodes[i%len(c.Nodes)], fmt.Sprint(mode, i)
		publisher := client.OpenChannel(t, client.DialAMQP(t, b))
		client.Declare(t, publisher, queue, args)
		must(t, publisher.Confirm(false))
		deliveries, err := client.OpenChannel(t, client.DialAMQP(t, b)).Consume(queue, "", false, false, false, false, nil)
		must(t, err)
		l := lane{func(ctx context.Context, body []byte) error {
			confirm, err := publisher.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body})
			if err != nil {
				return err
			}
			if ok, err := confirm.WaitContext(ctx); !ok {
				return errors.Join(errors.New("a message was not confirmed"), err)
			}
			return nil
		}, make(chan []byte, unreadMax)}
		go func() {
			for d := range deliveries {
				d.Ack(false) // on a broken channel, the next message is missed
				l.read <- d.Body
			}
		}()
		lanes = append(lanes, l)
	}
	return lanes
}

// drive writes messages of a size to all lanes for a time. It returns their number, and the seconds
// until the last one was read.
func drive(t *testing.T, lanes []lane, size int, d time.Duration) (messages, seconds float64) {
	ctx, cancel := context.WithTimeout(t.Context(), d+2*client.Patience)
	defer cancel()
	var total atomic.Int64
	var all sync.WaitGroup
	began, errs := time.Now(), make([]error, len(lanes))
	for i, l := range lanes {
		all.Go(func() {
			if err := l.run(ctx, size, began.Add(d), &total); err != nil {
				errs[i] = fmt.Errorf("lane %d: %w", i, err)
			}
		})
	}
	all.Wait()
	must(t, errors.Join(errs...))
	return float64(total.Load()), time.Since(began).Seconds()
}

// run writes at least one random message, and checks that each is read unchanged and in order.
func (l lane) run(ctx context.Context, size int, end time.Time, total *atomic.Int64) error {
	var unread [][]byte
	for writing := true; writing || len(unread) > 0; writing = time.Now().Before(end) {
		if writing && len(unread) < unreadMax {
			body := make([]byte, size)
			rand.Read(body)
			if err := l.write(ctx, body); err != nil {
				return err
			}
			unread = append(unread, body)
			continue
		}
		select {
		case body := <-l.read:
			if !bytes.Equal(body, unread[0]) {
				return errors.New("the reader did not get the next confirmed message, but another")
			}
			unread = unread[1:]
			total.Add(1)
		case <-ctx.Done():
			return fmt.Errorf("%d confirmed messages were not read", len(unread))
		}
	}
	return nil
}
