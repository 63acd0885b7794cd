package groups

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// Ten AMQP consumers and ten share consumers take from one queue, and a second share group reads
// all of it, while brokers are killed.
func TestBothKindsOfWorkerSettleEachMessageOnce(t *testing.T) {
	t.Run("one node", func(t *testing.T) {
		compete(t, harness.Start(t, harness.Options{Alone: true}))
	})
	t.Run("three nodes", func(t *testing.T) {
		sim.Test(t)
		compete(t, harness.StartCluster(t, harness.ClusterOptions{Nodes: 3}).Nodes...)
	})
}

// ledger is what the workers of one queue have seen.
type ledger struct {
	t             *testing.T
	gate          sync.RWMutex // while it is locked, workers keep what they have got
	byAMQP, byKgo atomic.Int64

	mu       sync.Mutex
	unmarked map[string]int // the deliveries of each message that did not say that they may be repeats
	accepted map[string]bool
}

func newLedger(t *testing.T) *ledger {
	return &ledger{t: t, unmarked: map[string]int{}, accepted: map[string]bool{}}
}

func (l *ledger) got(by *atomic.Int64, body []byte, marked bool) {
	l.mu.Lock()
	n := l.unmarked[string(body)]
	if !marked {
		n++
	}
	if l.unmarked[string(body)] = n; n > 1 {
		l.t.Errorf("message %s was delivered twice as new", body)
	}
	l.mu.Unlock()
	by.Add(1)
	l.gate.RLock()
	defer l.gate.RUnlock()
}

func (l *ledger) has(n int) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.unmarked) != n {
		return fmt.Errorf("%d of %d messages were delivered", len(l.unmarked), n)
	}
	return nil
}

func dial(address string) (conn *amqp.Connection, channel *amqp.Channel, err error) {
	if conn, err = amqp.Dial("amqp://guest:guest@" + address); err == nil {
		if channel, err = conn.Channel(); err != nil {
			conn.Close()
		}
	}
	return conn, channel, err
}

func (l *ledger) workByAMQP(ctx context.Context, address string) error {
	conn, channel, err := dial(address)
	if err != nil {
		return err
	}
	defer conn.Close()
	err = channel.Qos(5, 0, false)
	deliveries, refused := channel.ConsumeWithContext(ctx, queueName, "", false, false, false, false, nil)
	if err = errors.Join(err, refused); err != nil {
		return err
	}
	for d := range deliveries {
		l.got(&l.byAMQP, d.Body, d.Redelivered)
		err = d.Ack(false)
	}
	return err
}

func (l *ledger) workByKgo(ctx context.Context, seeds []string, group string) {
	var failures atomic.Int64
	client, err := kgo.NewClient(kgo.SeedBrokers(seeds...), kgo.ShareGroup(group), kgo.ConsumeTopics(queueName), kgo.ShareMaxRecords(5),
		kgo.FetchMaxWait(500*time.Millisecond), kgo.MetadataMinAge(200*time.Millisecond),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if results.Error() != nil {
				failures.Add(1)
			}
		}))
	if err != nil {
		l.t.Error(err)
		return
	}
	defer client.Close()
	for ctx.Err() == nil {
		records, before := client.PollFetches(ctx).Records(), failures.Load()
		for _, r := range records {
			l.got(&l.byKgo, r.Value, r.DeliveryCount() > 1)
		}
		if client.MarkAcks(kgo.AckAccept); client.FlushAcks(ctx) != nil || failures.Load() != before {
			continue
		}
		l.mu.Lock()
		for _, r := range records {
			if l.accepted[string(r.Value)] {
				l.t.Errorf("message %s was accepted twice", r.Value)
			}
			l.accepted[string(r.Value)] = true
		}
		l.mu.Unlock()
	}
}

// publishFrom declares the queue, and publishes n messages that are numbered from first on.
func publishFrom(ctx context.Context, address string, first, n int) error {
	conn, channel, err := dial(address)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = channel.QueueDeclare(queueName, true, false, false, false, amqp.Table{"x-partitions": 3, "x-ack-policy": "until-read"})
	err = errors.Join(err, channel.Tx())
	for i := first; i < first+n && err == nil; i++ {
		err = channel.PublishWithContext(ctx, "", queueName, false, false, amqp.Publishing{Body: fmt.Append(nil, i), DeliveryMode: amqp.Persistent})
	}
	return errors.Join(err, channel.TxCommit())
}

type setting = kmsg.IncrementalAlterConfigsRequestResourceConfig

// shortLocks soon bring back the records of a partition that has moved to another node.
var shortLocks = []setting{
	{Name: "share.record.lock.duration.ms", Value: new("2000")}, {Name: "share.delivery.count.limit", Value: new("1000")},
}

// configure has a share group begin at the earliest record, with further settings.
func configure(t testing.TB, client *kgo.Client, group string, more ...setting) {
	req := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: append([]setting{{Name: "share.auto.offset.reset", Value: new("earliest")}}, more...),
	}}}
	must(t, harness.Await(patience, "the settings", func() error {
		resp, err := req.RequestWith(t.Context(), client)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
	}))
}

// lagsAtMost returns an error unless the group has begun to read, and no partition lags more.
func lagsAtMost(ctx context.Context, client *kgo.Client, group string, lag int64) error {
	req := kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}}}
	resp, err := req.RequestWith(ctx, client)
	if err != nil || len(resp.Groups[0].Topics) == 0 {
		return fmt.Errorf("group %s has no offsets: %+v, %v", group, resp, err)
	}
	for _, p := range resp.Groups[0].Topics[0].Partitions {
		if p.Lag < 0 || p.Lag > lag {
			return fmt.Errorf("group %s lags: %+v", group, p)
		}
	}
	return nil
}

func compete(t *testing.T, nodes ...*harness.Broker) {
	const perRound = 600
	var seeds []string
	for _, n := range nodes {
		seeds = append(seeds, n.Kafka)
	}
	admin, err := kgo.NewClient(kgo.SeedBrokers(seeds...))
	must(t, err)
	defer admin.Close()
	ctx, stop := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	defer workers.Wait()
	defer stop()
	must(t, publishFrom(ctx, nodes[0].AMQP, 0, 0))
	configure(t, admin, queueName, shortLocks[0])
	configure(t, admin, "audit", shortLocks...)
	shared, audit := newLedger(t), newLedger(t)
	workers.Go(func() { audit.workByKgo(ctx, seeds, "audit") })
	for i := range 10 {
		workers.Go(func() { shared.workByKgo(ctx, seeds, queueName) })
		workers.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
				shared.workByAMQP(ctx, nodes[i%len(nodes)].AMQP) // its broker was killed
			}
		})
	}
	settled := func(n int) {
		t.Helper()
		must(t, harness.Await(patience, "all is settled", func() error {
			return errors.Join(shared.has(n), audit.has(n), lagsAtMost(ctx, admin, queueName, 0), lagsAtMost(ctx, admin, "audit", 0))
		}))
	}
	settled(0)
	for round := range 2 {
		shared.gate.Lock()
		byAMQP, byKgo := shared.byAMQP.Load(), shared.byKgo.Load()
		err := publishFrom(ctx, nodes[0].AMQP, round*perRound, perRound)
		if err == nil {
			err = harness.Await(patience, "both kinds of worker hold messages", func() error {
				if shared.byAMQP.Load() == byAMQP || shared.byKgo.Load() == byKgo {
					return errors.New("one kind has none")
				}
				return nil
			})
		}
		shared.gate.Unlock()
		victim := nodes[(round+1)%len(nodes)]
		must(t, errors.Join(err, victim.Kill()))
		must(t, victim.Start())
		settled((round + 1) * perRound)
	}
}
