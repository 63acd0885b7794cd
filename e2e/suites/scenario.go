package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// A scenario runs one of Apache's programs against the broker. Its steps count as tests.
type scenario func(ctx context.Context, address string, s *steps) error

// patience is how long a step waits. A worker needs about half a minute to start on a busy machine.
const patience = 3 * time.Minute

// steps collects the result of a scenario.
type steps struct {
	result
	program *harness.Peer   // its log explains a failure
	broker  *harness.Broker // nil if a peer takes its place
}

// await records a step that passes as soon as the condition does. After a failed step, the others
// are left out.
func (s *steps) await(name string, condition func() error) {
	if n := len(s.tests); n > 0 && s.tests[n-1].state == failed {
		return
	}
	t := &test{name: name, state: passed}
	var hopeless error
	err := harness.Await(patience, name, func() error {
		err := condition()
		if errors.Is(err, errWrong) || errors.Is(err, context.Canceled) {
			hopeless, err = err, nil
		} else if err != nil {
			time.Sleep(time.Second / 4) // leaves the processor to the JVM
		}
		return err
	})
	if err = errors.Join(hopeless, err); err != nil {
		t.state, t.lines = failed, strings.Split(fmt.Sprintf("%v\n%s", err, s.program.Log()), "\n")
	}
	s.tests = append(s.tests, t)
}

// skipsPeer records a skipped step, and reports true, if a peer takes the broker's place.
func (s *steps) skipsPeer(why string) bool {
	if s.broker == nil {
		s.tests = append(s.tests, &test{name: why, state: skipped})
	}
	return s.broker == nil
}

var errWrong = errors.New("a record is missing, doubled or out of order")

// numbers is a reader of committed records whose values count up from 0.
type numbers struct {
	*kgo.Client
	next   int
	number func(*kgo.Record) string // finds the number in a record
}

func readNumbers(address, topic string) (*numbers, error) {
	c, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.MetadataMinAge(time.Second/4), kgo.MetadataMaxAge(time.Second))
	return &numbers{Client: c, number: func(r *kgo.Record) string { return string(r.Value) }}, err
}

// reach returns a condition that holds once so many records were read, each once and in order.
func (n *numbers) reach(ctx context.Context, count int) func() error {
	return func() error {
		poll, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		for _, r := range n.PollFetches(poll).Records() {
			if n.number(r) != fmt.Sprint(n.next) {
				return fmt.Errorf("%w: record %d of %s is %q", errWrong, n.next, r.Topic, r.Value)
			}
			n.next++
		}
		if n.next < count {
			return errors.Join(ctx.Err(), fmt.Errorf("%d of %d records were read", n.next, count))
		}
		return nil
	}
}

// produce writes so many numbers to a topic.
func (n *numbers) produce(ctx context.Context, topic string, key []byte, count int) error {
	var records []*kgo.Record
	for i := range count {
		records = append(records, &kgo.Record{Topic: topic, Key: key, Value: fmt.Append(nil, i)})
	}
	return n.ProduceSync(ctx, records...).FirstErr()
}

// wroteInTransactions returns a condition that holds if a transactional id has this in its name.
func wroteInTransactions(ctx context.Context, c *kgo.Client, name string) func() error {
	return func() error {
		listed, err := kadm.NewClient(c).ListTransactions(ctx, nil, []string{"CompleteCommit"})
		if ids := strings.Join(listed.TransactionalIDs(), " "); err == nil && !strings.Contains(ids, name) {
			err = fmt.Errorf("the transactional ids with a commit are %q", ids)
		}
		return err
	}
}

// compileJava compiles a source of this folder into temp, with the jars of one of
// scripts/peers.sh's programs. It returns the class path that runs it.
func compileJava(ctx context.Context, peer, source, temp string) (classpath string, err error) {
	root, err := harness.Root()
	if err != nil {
		return "", err
	}
	jars := filepath.Join(root, "bin", "peers", peer, "*")
	javac := exec.CommandContext(ctx, "javac", "-proc:none", "-cp", jars, "-d", temp, filepath.Join(root, "e2e", "suites", source))
	if text, err := javac.CombinedOutput(); err != nil {
		return "", fmt.Errorf("compiling %s: %w: %.2000s", source, err, text)
	}
	return jars + string(filepath.ListSeparator) + temp, nil
}

// workerSettings returns the properties of a Connect worker with exactly-once sources, whose topics
// are small and have one replica.
func workerSettings(prefix string) []string {
	all := []string{
		"exactly.once.source.support=enabled", "plugin.discovery=service_load", "offset.flush.interval.ms=200",
		"session.timeout.ms=6000", "heartbeat.interval.ms=500", "scheduled.rebalance.max.delay.ms=0",
		"config.storage.replication.factor=1", "offset.storage.replication.factor=1", "status.storage.replication.factor=1",
		"offset.storage.partitions=2", "status.storage.partitions=1",
	}
	for i := range all {
		all[i] = prefix + all[i]
	}
	return all
}
