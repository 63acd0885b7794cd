package groups

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"regexp"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	kafkago "github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// The groups return twice to a queue from which AMQP has taken, and goes on taking, at random.
func TestEachGroupReadsWhatAMQPLeavesOnce(t *testing.T) {
	args := []string{"--set", "group.initial_delay=0s"}
	t.Run("one node", func(t *testing.T) {
		b := harness.Start(t, harness.Options{Alone: true, Args: args})
		newScene(t, b.AMQP, b.Kafka).play()
	})
	t.Run("three nodes", func(t *testing.T) {
		if !*allClients { // those clients are processes
			sim.Test(t)
		}
		c := harness.StartCluster(t, harness.ClusterOptions{Nodes: 3, Args: args})
		newScene(t, c.Nodes[0].AMQP, c.Nodes[1].Kafka).play()
	})
}

type scene struct {
	t       *testing.T
	random  *rand.Rand
	queue   *queue
	address string // for Kafka
	admin   *kadm.Client
	left    []amqp.Delivery // messages that AMQP leaves in the queue until the round ends

	mu    sync.Mutex
	reads map[string]map[string]int // by group and message
}

func newScene(t *testing.T, amqpAddress, kafkaAddress string) *scene {
	admin, err := kadm.NewOptClient(kgo.SeedBrokers(kafkaAddress))
	must(t, err)
	t.Cleanup(admin.Close)
	s := &scene{
		t: t, random: seed.Rand(t), queue: openQueue(t, amqpAddress), address: kafkaAddress, admin: admin,
		reads: map[string]map[string]int{},
	}
	var start kadm.Offsets
	start.AddOffset(queueName, 0, 0, -1)
	for group := range clients() {
		s.reads[group] = map[string]int{}
		must(t, harness.Await(patience, "the first commit", func() error {
			return admin.CommitAllOffsets(t.Context(), group, start)
		}))
	}
	return s
}

func (s *scene) play() {
	for range 2 {
		s.round()
		s.queue.take(s.left...)
		s.left = nil
		s.queue.take(s.queue.publish(10)...)
		s.awaitNoLag()
	}
	if *allClients {
		s.checkLagWithKafkasTool()
	}
}

func (s *scene) round() {
	head := s.queue.publish(2000)
	s.queue.take(head[:50]...)
	s.traffic()
	stop := s.startClients()
	defer stop()

	// The first message keeps changing while the clients look up where to begin.
	pace := time.Tick(2 * time.Millisecond)
	for head = head[50:]; len(head) > 0 && s.eachReadOnce() != nil; head = head[1:] {
		must(s.t, head[0].Ack(false))
		<-pace
	}
	s.queue.take(head...)
	s.awaitNoLag()

	s.traffic()
	s.awaitNoLag()
	stop()
	must(s.t, s.eachReadOnce())
}

// traffic publishes in bursts and takes all, most or some messages of each. It ends with a hole.
func (s *scene) traffic() {
	s.left = append(s.left, s.queue.publish(1)...)
	for range 15 {
		var taken []amqp.Delivery
		share := []float64{0.3, 0.9, 1}[s.random.IntN(3)]
		for _, d := range s.queue.publish(1 + s.random.IntN(40)) {
			if s.random.Float64() < share {
				taken = append(taken, d)
			} else {
				s.left = append(s.left, d)
			}
		}
		s.queue.take(taken...)
	}
	s.queue.take(s.queue.publish(10)...)
}

func (s *scene) startClients() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	for group, run := range clients() {
		running.Go(func() {
			err := run(ctx, member{s.address, group, func(value string) {
				s.mu.Lock()
				defer s.mu.Unlock()
				if s.reads[group][value]++; s.reads[group][value] == 2 {
					s.t.Errorf("%s read message %s twice", group, value)
				}
			}})
			if ctx.Err() == nil {
				s.t.Errorf("%s ended by itself: %v", group, err)
			}
		})
	}
	return func() {
		cancel()
		running.Wait()
	}
}

func (s *scene) eachReadOnce() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for group, reads := range s.reads {
		for _, d := range s.left {
			if n := reads[string(d.Body)]; n != 1 {
				return fmt.Errorf("%s read message %s %d times", group, d.Body, n)
			}
		}
	}
	return nil
}

func (s *scene) awaitNoLag() {
	s.t.Helper()
	for group := range clients() {
		must(s.t, harness.Await(patience, "a lag of 0 for "+group, func() error {
			offsets, err := s.admin.FetchOffsets(s.t.Context(), group)
			if at := offsets[queueName][0].At; err == nil && at != s.queue.published {
				return fmt.Errorf("the committed offset is %d, the end %d", at, s.queue.published)
			}
			return err
		}))
	}
}

func (s *scene) checkLagWithKafkasTool() {
	args := kafkaTool("consumer.group.ConsumerGroupCommand", s.address, "--describe", "--all-groups", "--timeout", "60000")
	out, err := exec.CommandContext(s.t.Context(), "java", args...).Output()
	must(s.t, err)
	// The columns are topic, partition, committed offset, end and lag.
	noLag := regexp.MustCompile(fmt.Sprintf(`%s +0 +%[2]d +%[2]d +0 `, queueName, s.queue.published))
	if len(noLag.FindAll(out, -1)) != len(clients()) {
		s.t.Errorf("kafka-consumer-groups does not show a lag of 0 for each group:\n%s", out)
	}
}

func TestKafkaGoWaitsBehindTheLastMessage(t *testing.T) {
	b := harness.Start(t, harness.Options{Alone: true})
	q := openQueue(t, b.AMQP)
	q.take(q.publish(3)[:2]...)
	q.take(q.publish(5)...)
	reader := kafkago.NewReader(kafkago.ReaderConfig{Brokers: []string{b.Kafka}, Topic: queueName, MaxWait: fetchWait})
	defer reader.Close()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	expect := func(offset int64) {
		t.Helper()
		if m, err := reader.ReadMessage(ctx); err != nil || m.Offset != offset {
			t.Fatalf("read offset %d, want %d: %v", m.Offset, offset, err)
		}
	}
	expect(2)
	fetches := int64(0)
	must(t, harness.Await(patience, "fetches in the hole", func() error {
		if fetches += reader.Stats().Fetches; fetches < 4 {
			return fmt.Errorf("%d fetches", fetches)
		}
		return nil
	}))
	q.publish(1)
	expect(8)
}
