package faults

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

const (
	rollingWait       = time.Second / 2 // the longest that a clean shutdown may hold up a client
	rollingPartitions = 12
	rollingPace       = 10 * time.Millisecond // between two rounds of a client
	rollingPause      = 45                    // rounds between two restarts
)

func TestStartingNodeRefusesClients(t *testing.T) {
	t.Parallel()
	b := harness.StartCluster(t, harness.ClusterOptions{Idle: true}).Nodes[0]
	must(t, b.Begin()) // It waits for the other nodes for ever.
	await(t, "the node to say that it is starting", func() error {
		if err, unreached := errors.AsType[*net.OpError](b.Ready()); unreached {
			return err
		}
		return nil
	})
	for _, address := range []string{b.AMQP, b.Kafka, b.MQTT} {
		if _, err := net.DialTimeout("tcp", address, patience); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("connecting to %s: %v, want a refusal", address, err)
		}
	}
}

// TestRollingRestartMovesClients prints the longest wait of each client.
func TestRollingRestartMovesClients(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	rollUnderLoad(t)
}

// TestRollingRestartHoldsUpNoClient needs a machine that has nothing else to do.
func TestRollingRestartHoldsUpNoClient(t *testing.T) {
	seed.Soak(t)
	machine := watchStalls(t)
	if longest := rollUnderLoad(t); longest > rollingWait+machine.allowance() {
		t.Errorf("a client waited %v, want at most %v", longest, rollingWait)
	}
}

// rollUnderLoad restarts one node after the other while clients work at all of them. It returns the
// longest wait.
func rollUnderLoad(t *testing.T) (longest time.Duration) {
	c := harness.StartCluster(t, harness.ClusterOptions{Args: []string{"--set", "group.initial_delay=0"}})
	must(t, admin.AwaitSettled(c))
	client.CreateTopic(t, c.Nodes[0], "events", rollingPartitions)
	clients := []*steadyClient{{name: "Kafka produce, fetch and commit", round: kafkaRounds(t, c)}}
	for i, b := range c.Nodes {
		clients = append(clients, &steadyClient{name: "AMQP publish and consume, first at " + b.Name, round: amqpRounds(t, c, i)})
	}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	for _, s := range clients {
		must(t, s.once(0))
	}
	for _, s := range clients {
		running.Go(func() {
			if err := s.run(ctx, rollingPace); err != nil {
				t.Errorf("%s: %v", s.name, err)
			}
		})
	}
	epoch := leaderEpochAt(t, c.Nodes[0])
	for _, b := range c.Nodes {
		must(t, b.Restart())
		if seed.Soaking() { // on a busy machine a copy may lag at any time
			checkNextMayStop(t, b)
		}
		must(t, admin.AwaitSettled(c))
		clients[0].awaitRounds(t, rollingPause)
		before := epoch
		if epoch = leaderEpochAt(t, b); epoch < before+2 {
			t.Errorf("the leader epoch went from %d to %d, although %s left and came back", before, epoch, b.Name)
		}
	}
	stop()
	running.Wait()
	for _, s := range clients {
		t.Logf("%s: %d rounds, the longest took %v", s.name, s.rounds.Load(), s.longest.Round(time.Millisecond))
		longest = max(longest, s.longest)
	}
	must(t, c.AwaitEqual(patience))
	return longest
}

// checkNextMayStop asks up to three times without a pause. NATS reports a follower that it has
// heard in the same instant as one that it has never heard, and simulated time has few instants.
func checkNextMayStop(t *testing.T, b *harness.Broker) {
	var reasons []string
	for range 3 {
		s, err := b.Status()
		must(t, err)
		if s.Tolerates.Failures > 0 {
			return
		}
		reasons = s.Tolerates.Reasons
	}
	t.Errorf("%s is ready before the next node may stop: %v", b.Name, reasons)
}

func leaderEpochAt(t *testing.T, b *harness.Broker) int32 {
	client := client.Kafka(t, b)
	topics, err := kadm.NewClient(client).ListTopics(t.Context(), "events")
	must(t, err)
	return topics["events"].Partitions[0].LeaderEpoch
}

// roundTrip sends a text, and returns when the text is confirmed and has come back.
type roundTrip func(ctx context.Context, text string) error

// steadyClient makes one round trip after another.
type steadyClient struct {
	name    string
	round   roundTrip
	rounds  atomic.Int64
	longest time.Duration
}

func (s *steadyClient) once(n int) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return s.round(ctx, strconv.Itoa(n))
}

func (s *steadyClient) run(ctx context.Context, interval time.Duration) (err error) {
	for pace := time.Tick(interval); ctx.Err() == nil && err == nil; <-pace {
		began := time.Now()
		err = s.once(int(s.rounds.Add(1)))
		s.longest = max(s.longest, time.Since(began))
	}
	return err
}

func (s *steadyClient) awaitRounds(t *testing.T, n int64) {
	want := s.rounds.Load() + n
	await(t, "more rounds of "+s.name, func() error {
		if left := want - s.rounds.Load(); left > 0 {
			return fmt.Errorf("%d are missing", left)
		}
		return nil
	})
}

// kafkaRounds sends each text to all partitions, and reads it exactly once from each as a member of
// a group. The clients keep their default pauses between retries and between metadata requests.
func kafkaRounds(t *testing.T, c *harness.Cluster) roundTrip {
	connect := func(opts ...kgo.Opt) *kgo.Client {
		// franz-go drops its connections to a restarted node only when they have been idle. That time
		// is shortened as much as the time between two restarts is.
		client, err := kgo.NewClient(append(opts, kgo.ConnIdleTimeout(rollingPause*rollingPace/3), kgo.AlwaysRetryEOF(),
			kgo.SeedBrokers(c.Nodes[0].Kafka, c.Nodes[1].Kafka, c.Nodes[2].Kafka))...)
		must(t, err)
		t.Cleanup(client.Close)
		return client
	}
	must(t, c.AwaitEqual(patience))
	producer := connect(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	// A partition that moves waits for the running fetch at its new leader, as with Kafka.
	consumer := connect(kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("events"), kgo.DisableAutoCommit(), kgo.FetchMaxWait(50*time.Millisecond))
	return func(ctx context.Context, text string) error {
		var records []*kgo.Record
		for p := range int32(rollingPartitions) {
			records = append(records, client.Record("events", p, text))
		}
		if err := producer.ProduceSync(ctx, records...).FirstErr(); err != nil {
			return fmt.Errorf("producing %s: %w", text, err)
		}
		for read := 0; read < rollingPartitions; {
			fetches := consumer.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				return fmt.Errorf("fetching %s: %w", text, err)
			}
			for _, r := range fetches.Records() {
				if read++; string(r.Value) != text {
					return fmt.Errorf("partition %d has %s at offset %d, want %s", r.Partition, r.Value, r.Offset, text)
				}
			}
		}
		return consumer.CommitUncommittedOffsets(ctx)
	}
}

// amqpRounds sends each text through a queue of its own, and goes to the next node when its
// connection ends. It never publishes a confirmed text again, so a lost one fails the round.
func amqpRounds(t *testing.T, c *harness.Cluster, node int) roundTrip {
	e := &amqpEcho{queue: "orders" + strconv.Itoa(node)}
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, c.Nodes[node])), e.queue, nil)
	t.Cleanup(e.close)
	return func(ctx context.Context, text string) error {
		for {
			err := e.echo(ctx, c.Nodes[node%len(c.Nodes)].AMQP, text)
			if err == nil || ctx.Err() != nil {
				return err
			}
			e.close()
			node++
		}
	}
}

// amqpEcho publishes to a queue and consumes from it.
type amqpEcho struct {
	queue      string
	confirmed  string // the last text that was
	conn       *amqp.Connection
	ch         *amqp.Channel
	deliveries <-chan amqp.Delivery
}

func (e *amqpEcho) open(address string) (err error) {
	if e.conn, err = client.ConnectAMQP(address); err != nil {
		return err
	}
	if e.ch, err = e.conn.Channel(); err != nil {
		return err
	}
	e.deliveries, err = e.ch.Consume(e.queue, "", false, false, false, false, nil)
	return errors.Join(err, e.ch.Confirm(false))
}

func (e *amqpEcho) close() {
	if e.conn != nil {
		e.conn.CloseDeadline(time.Now().Add(time.Second)) // the broker may have closed it
		e.conn = nil
	}
}

func (e *amqpEcho) echo(ctx context.Context, address, text string) error {
	if e.conn == nil {
		if err := e.open(address); err != nil {
			return err
		}
	}
	if e.confirmed != text {
		confirm, err := e.ch.PublishWithDeferredConfirm("", e.queue, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(text)})
		if err != nil {
			return err
		}
		if ok, _ := confirm.WaitContext(ctx); !ok {
			return fmt.Errorf("%s was not confirmed", text)
		}
		e.confirmed = text
	}
	for {
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s was confirmed and never delivered", text)
		case d, open := <-e.deliveries:
			if !open {
				return amqp.ErrClosed
			}
			d.Ack(false) // the message comes again, and is passed over
			if string(d.Body) == text {
				return nil
			}
		}
	}
}
