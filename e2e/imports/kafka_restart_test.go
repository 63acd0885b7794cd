package imports_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// The topic here is older than delete.retention.ms, and the source compacts away the last record
// that was copied. So only the node can tell the second run that the stop was short.
func TestAShortStopMissesNoDeletion(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	old := harness.Start(t, harness.Options{Alone: true, Env: []string{"POLYLOG_RETENTION_INTERVAL=1s"}})
	b := harness.Start(t, harness.Options{})
	m := newMove(t, "prices", 1, old.Kafka, b)
	for name, value := range map[string]string{"cleanup.policy": "compact", "segment.ms": "100", "delete.retention.ms": "60000"} {
		m.there.set(name, value)
	}
	producer := m.there.client()
	write := func() { m.there.send(producer, &kgo.Record{Key: []byte("tea"), Value: []byte("1")}) }
	m.there.send(producer, &kgo.Record{Key: []byte("milk"), Value: []byte("1")}) // it holds the partition's start
	importSays(t, b, "kafka "+old.Kafka, 0)
	time.Sleep(2 * time.Minute) // of simulated time
	write()
	importSays(t, b, "kafka "+old.Kafka, 0)
	awaitLong(t, "compaction", func() error {
		time.Sleep(time.Second)
		write()
		if m.there.read(2)[1].Offset < 3 {
			return errors.New("the first records are still there")
		}
		return nil
	})
	importSays(t, b, "kafka "+old.Kafka+" -finish", 0, "finished")
}

func TestFollowWaitsForAKafkaThatIsAway(t *testing.T) {
	t.Parallel()
	old, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{})
	m := newMove(t, "orders", 1, old.Kafka, b)
	m.there.write(3)
	must(t, old.Stop())
	m.importWith("-dry-run").ends(1, "connecting to Kafka")
	follower := m.follow().says("trying again: connecting to Kafka")
	must(t, old.Start())
	m.awaitRow(m.topic, ":")
	m.wantSame()
	follower.stop()
}

func TestRecordsAndGroupsFlowBackAcrossTheGapOfARestore(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	old, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{Alone: true})
	m := newMove(t, "orders", 1, old.Kafka, b)
	m.there.write(3)
	follower := m.follow()
	m.finish()
	m.here.write(2)
	m.there.awaitEnd(5)
	backup := t.TempDir()
	must(t, errors.Join(b.Stop(), os.CopyFS(backup, os.DirFS(b.Dir)), os.WriteFile(filepath.Join(backup, "restored"), nil, 0o600), b.Start()))
	m.here.write(4) // only Kafka keeps these
	m.there.awaitEnd(9)
	must(t, errors.Join(b.Kill(), os.RemoveAll(b.Dir), os.Rename(backup, b.Dir), b.Start()))
	m.here.write(6)
	m.there.awaitEnd(15)
	g := m.newGroup("billing")
	g.readAndStop(m.here, 7, follower)
	g.read(m.there, 4)
}
