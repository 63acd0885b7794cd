package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/polylog-broker/polylog/e2e/harness"
)

const (
	flinkRecords = 1001
	flinkLimit   = 500       // of the queue
	flinkQueue   = "limited" // gets the records of flinkTopic
	flinkTopic   = "results"
	filler       = "filler" // the body of another publisher's messages
)

var checkpointed = regexp.MustCompile(`the checkpoint has (\d+) records`)

// flinkScenario lets Flink's exactly-once sink write to a topic that is routed into a queue with a
// length limit. Between a checkpoint and its commit the queue fills, and Flink and the broker die.
func flinkScenario(ctx context.Context, address string, s *steps) (err error) {
	if s.skipsPeer("Kafka has no route.exchange") {
		return nil
	}
	temp, err := os.MkdirTemp("", "polylog-flink-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(temp)) }()
	topic, err := readNumbers(address, flinkTopic)
	if err != nil {
		return err
	}
	defer topic.Close()
	queue := &limitedQueue{broker: s.broker}
	if err := queue.declare(); err != nil {
		return err
	}
	if _, err := kadm.NewClient(topic.Client).CreateTopic(ctx, 1, 1, map[string]*string{"route.exchange": new("amq.fanout")}, flinkTopic); err != nil {
		return err
	}
	if s.program, err = launchFlink(ctx, address, temp); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.program.Close()) }()

	flushed := 0
	s.await("Flink stores a checkpoint, and has not committed its records", func() error {
		found := checkpointed.FindStringSubmatch(s.program.Log())
		if found == nil {
			return errors.New("there is no checkpoint with records")
		}
		flushed, _ = strconv.Atoi(found[1]) // they are digits
		return queue.holds(0)
	})
	s.await("another publisher fills the queue", queue.fill)
	if err := errors.Join(s.broker.Kill(), s.broker.Start(), s.program.Crash()); err != nil {
		return err
	}
	s.await("after a kill of both, a new process commits the checkpoint", func() error { return queue.holds(flinkLimit + flushed) })
	s.await("further records are refused before their checkpoint", func() error {
		if !strings.Contains(s.broker.Log(), "would exceed its x-max-length") {
			return errors.New("no batch was refused")
		}
		return queue.holds(flinkLimit + flushed)
	})
	// The sink throws when it is closed after a refusal, and Flink then ends its task manager. A real
	// cluster restarts that, and a MiniCluster does not.
	s.await("the queue is consumed up to the checkpoint", func() error {
		if err := queue.drain(); errors.Is(err, errWrong) || queue.next < flushed {
			return err
		}
		return nil
	})
	if err := s.program.Crash(); err != nil {
		return err
	}
	s.await("after a restart, the queue gets every record once", queue.drain)
	s.await("the topic has every record once", topic.reach(ctx, flinkRecords))
	s.await("the job finishes, and no commit was refused", func() error {
		if !strings.Contains(s.program.Log(), "the job has finished") || strings.Contains(s.broker.Log(), "cannot commit") {
			return fmt.Errorf("the broker's log:\n%s", s.broker.Log())
		}
		return queue.holds(0)
	})
	return nil
}

// launchFlink compiles and starts the job. scripts/peers.sh has installed Flink.
func launchFlink(ctx context.Context, address, temp string) (*harness.Peer, error) {
	checkpoints := filepath.Join(temp, "checkpoints")
	if err := os.Mkdir(checkpoints, 0o700); err != nil {
		return nil, err
	}
	classpath, err := compileJava(ctx, "flink", filepath.Join("flink", "Numbers.java"), temp)
	if err != nil {
		return nil, err
	}
	return harness.LaunchJava("Flink", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Djava.io.tmpdir="+temp,
		"-cp", classpath, "Numbers", address, flinkTopic, strconv.Itoa(flinkRecords), checkpoints)
}

// limitedQueue connects for each step, because the broker is killed in between.
type limitedQueue struct {
	broker *harness.Broker
	next   int // the number that drain expects
}

func (q *limitedQueue) with(do func(*amqp.Channel) error) error {
	ch, end, err := openChannel(q.broker)
	if err != nil {
		return err
	}
	return errors.Join(do(ch), end())
}

func (q *limitedQueue) declare() error {
	return q.with(func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare(flinkQueue, true, false, false, false, amqp.Table{"x-max-length": flinkLimit, "x-overflow": "reject-publish"})
		return errors.Join(err, ch.QueueBind(flinkQueue, "", "amq.fanout", false, nil))
	})
}

func (q *limitedQueue) holds(want int) error {
	return q.with(func(ch *amqp.Channel) error {
		state, err := ch.QueueDeclarePassive(flinkQueue, true, false, false, false, nil)
		if err == nil && state.Messages != want {
			err = fmt.Errorf("the queue has %d messages, not %d", state.Messages, want)
		}
		return err
	})
}

// fill publishes until the queue refuses a message.
func (q *limitedQueue) fill() error {
	return q.with(func(ch *amqp.Channel) error {
		if err := ch.Confirm(false); err != nil {
			return err
		}
		for range flinkLimit + 1 {
			answer, err := ch.PublishWithDeferredConfirm("", flinkQueue, false, false, amqp.Publishing{Body: []byte(filler), DeliveryMode: amqp.Persistent})
			if err != nil || !answer.Wait() {
				return err
			}
		}
		return errors.New("the queue refuses nothing")
	})
}

// drain takes what the queue has, and succeeds once that were all numbers in their order.
func (q *limitedQueue) drain() error {
	return q.with(func(ch *amqp.Channel) error {
		for q.next < flinkRecords {
			d, found, err := ch.Get(flinkQueue, true)
			switch body := string(d.Body); {
			case err != nil || !found:
				return errors.Join(err, fmt.Errorf("%d of %d records have arrived", q.next, flinkRecords))
			case body == strconv.Itoa(q.next):
				q.next++
			case body != filler:
				return fmt.Errorf("%w: record %d of the queue is %q", errWrong, q.next, body)
			}
		}
		return nil
	})
}
