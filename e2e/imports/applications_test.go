package imports_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// Streams and Connect keep their state in topics of their own, which they write in transactions and
// read to the end at each start. These tests stop them at the real Kafka, import, and start them
// here.

const programPatience = 10 * patience

// runProgram runs a program of Kafka's while during does.
func runProgram(t *testing.T, class string, settings []string, during func() error) {
	t.Helper()
	program, err := harness.LaunchKafkaProgram(class, append(settings, "session.timeout.ms=10000", "heartbeat.interval.ms=500")...)
	must(t, err)
	if err = during(); err != nil {
		err = fmt.Errorf("%w\n%s", err, program.Log())
	}
	must(t, errors.Join(err, program.Close()))
}

// visit passes the first n committed records of a topic to check.
func (s *kafkaBroker) visit(topic string, n int, check func(*kgo.Record) error) error {
	c := s.client(kgo.ConsumeTopics(topic))
	defer c.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), programPatience)
	defer cancel()
	for n > 0 {
		records := c.PollRecords(ctx, n).Records()
		if ctx.Err() != nil {
			return fmt.Errorf("%d records of %s are missing", n, topic)
		}
		for _, r := range records {
			if err := check(r); err != nil {
				return err
			}
		}
		n -= len(records)
	}
	return nil
}

func TestRealKafkaMovesInWithAStreamsApplication(t *testing.T) {
	peer := startPeer(t, harness.LaunchKafka, "transaction.state.log.num.partitions=1")
	nodes := harness.StartCluster(t, harness.ClusterOptions{Env: []string{"POLYLOG_GROUP_INITIAL_DELAY=0s"}}).Nodes
	there, here := newKafkaBroker(t, peer.Address), newKafkaBroker(t, nodes[2].Kafka)
	there.create("words", 2)
	there.create("counts", 1)
	const distinct = 7
	written := 0
	write := func(s *kafkaBroker) {
		var records []*kgo.Record
		for range 50 * distinct {
			records = append(records, &kgo.Record{Topic: "words", Partition: int32(written % 2), Value: fmt.Append(nil, "word", written%distinct)})
			written++
		}
		client.Produce(t, s.client(), records...)
	}
	// A lost state would begin at 1 again, and a lost offset would count beyond a word's share.
	count := func(s *kafkaBroker, address, state string) {
		t.Helper()
		seen := map[string]int{}
		runProgram(t, "testdata/Counts.java", []string{
			"bootstrap.servers=" + address, "application.id=counter", "state.dir=" + state,
			"processing.guarantee=exactly_once_v2", "statestore.cache.max.bytes=0", "transaction.timeout.ms=60000",
		}, func() error {
			return s.visit("counts", written, func(r *kgo.Record) error {
				if seen[string(r.Key)]++; string(r.Value) != fmt.Sprint(seen[string(r.Key)]) || seen[string(r.Key)] > written/distinct {
					return fmt.Errorf("count %d of %s is %s", seen[string(r.Key)], r.Key, r.Value)
				}
				return nil
			})
		})
	}
	state := t.TempDir()
	write(there)
	count(there, peer.Address, state)
	write(there)

	importSays(t, nodes[1], "kafka "+peer.Address+" -finish", 0, "-changelog 2", "-repartition 2", "offsets were copied: 1")
	count(here, nodes[0].Kafka, t.TempDir()) // it restores all its state from the imported changelog
	write(here)
	count(here, nodes[0].Kafka, state) // it goes on from a checkpoint that it wrote at the source
}

func TestRealKafkaMovesInWithAConnectSource(t *testing.T) {
	peer := startPeer(t, harness.LaunchKafka, "transaction.state.log.num.partitions=1")
	nodes := harness.StartCluster(t, harness.ClusterOptions{Env: []string{"POLYLOG_GROUP_INITIAL_DELAY=0s"}}).Nodes
	there, here := newKafkaBroker(t, peer.Address), newKafkaBroker(t, nodes[2].Kafka)
	there.create("lines", 1)
	rest, err := harness.FreeAddress()
	must(t, err)
	file, written := fileWith(t, ""), 0
	copyMore := func(s *kafkaBroker, address string, begin func() error) {
		t.Helper()
		written += 5000
		var text []byte
		for i := range written {
			text = fmt.Appendln(text, i)
		}
		must(t, os.WriteFile(file, text, 0o600))
		const converter = ".converter=org.apache.kafka.connect.storage.StringConverter"
		settings := []string{
			"bootstrap.servers=" + address, "listeners=http://" + rest, "group.id=connect", "key" + converter, "value" + converter,
			"exactly.once.source.support=enabled", "plugin.discovery=service_load", "offset.flush.interval.ms=200", "scheduled.rebalance.max.delay.ms=0",
		}
		for _, own := range []string{"config", "offset", "status"} {
			settings = append(settings, own+".storage.topic=connect-"+own, own+".storage.replication.factor=1")
		}
		runProgram(t, "org.apache.kafka.connect.cli.ConnectDistributed", settings, func() error {
			if err := harness.Await(programPatience, "the worker", begin); err != nil {
				return err
			}
			next := 0 // the connector holds the last lines back until it has read more
			return s.visit("lines", written-1000, func(r *kgo.Record) error {
				if next++; string(r.Value) != fmt.Sprint(next-1) {
					return fmt.Errorf("line %d is %s", next-1, r.Value)
				}
				return nil
			})
		})
	}
	copyMore(there, peer.Address, func() error {
		res, err := http.Post("http://"+rest+"/connectors", "application/json", strings.NewReader(fmt.Sprintf(`{"name": "lines", "config": {
"connector.class": "FileStreamSource", "file": %q, "topic": "lines", "batch.size": "100", "exactly.once.support": "required"}}`, file)))
		if err == nil && res.Body.Close() == nil && res.StatusCode != http.StatusCreated {
			err = errors.New(res.Status)
		}
		return err
	})

	importSays(t, nodes[1], "kafka "+peer.Address+" -finish", 0, "connect-config 1", "connect-offset 25")
	copyMore(here, nodes[0].Kafka, func() error { return nil }) // the worker finds its connector in the imported topic
}
