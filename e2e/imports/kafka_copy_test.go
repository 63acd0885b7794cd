package imports_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/gateway/cli"
)

// importRun is a command line of polylog import that runs in this process.
type importRun struct {
	mu     sync.Mutex
	out    bytes.Buffer
	line   string
	cancel context.CancelFunc
	status chan int
}

func (r *importRun) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.out.Write(p)
}

func startImport(t *testing.T, b *harness.Broker, line string) *importRun {
	return startInProcess(t, b, "import "+line)
}

// startInProcess runs a command that logs in as guest.
func startInProcess(t *testing.T, b *harness.Broker, line string) *importRun {
	ctx, cancel := context.WithCancel(t.Context())
	r := &importRun{line: line, cancel: cancel, status: make(chan int, 1)}
	go func() {
		r.status <- cli.Run(ctx, cli.Env{Stdout: r, Stderr: r}, strings.Fields(line+" -http "+b.HTTP))
	}()
	return r
}

// says looks for words in the output so far. Runs of white space count as one blank.
func (r *importRun) says(words ...string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	flat := strings.Join(strings.Fields(r.out.String()), " ")
	if slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(flat, w) }) || strings.Contains(flat, sourcePassword) {
		return fmt.Errorf("polylog %s should say %q and no password:\n%s", r.line, words, &r.out)
	}
	return nil
}

func (r *importRun) ends(t *testing.T, want int, words ...string) {
	t.Helper()
	if status := <-r.status; status != want {
		t.Fatalf("polylog %s ends with %d, not %d:\n%s", r.line, status, want, &r.out)
	}
	must(t, r.says(words...))
}

func importSays(t *testing.T, b *harness.Broker, line string, want int, words ...string) {
	t.Helper()
	startImport(t, b, line).ends(t, want, words...)
}

const sourcePassword = "open-sesame"

func fileWith(t *testing.T, text string) string {
	name := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(name, []byte(text), 0o600))
	return name
}

// kafkaBroker is a broker that is imported from or to.
type kafkaBroker struct {
	*kadm.Client
	t    *testing.T
	opts []kgo.Opt
}

func newKafkaBroker(t *testing.T, address string, opts ...kgo.Opt) *kafkaBroker {
	s := &kafkaBroker{t: t, opts: append(opts, kgo.SeedBrokers(address), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(20*time.Millisecond), kgo.FetchMaxWait(100*time.Millisecond), kgo.FetchIsolationLevel(kgo.ReadCommitted()))}
	s.Client = kadm.NewClient(s.client())
	return s
}

func (s *kafkaBroker) client(opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(slices.Concat(s.opts, opts)...)
	must(s.t, err)
	s.t.Cleanup(c.Close)
	return c
}

func (s *kafkaBroker) create(name string, partitions int32, settings ...string) {
	s.t.Helper()
	config := map[string]*string{}
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		config[key] = &value
	}
	_, err := s.CreateTopic(s.t.Context(), partitions, 1, config, name)
	must(s.t, err)
}

func (s *kafkaBroker) commit(group, topic string, at int64) {
	s.t.Helper()
	var offsets kadm.Offsets
	offsets.Add(kadm.Offset{Topic: topic, At: at, LeaderEpoch: -1, Metadata: "mine"})
	await(s.t, "a commit", func() error { return s.CommitAllOffsets(s.t.Context(), group, offsets) })
}

func (s *kafkaBroker) wantCommitted(group, topic string, at int64) {
	s.t.Helper()
	offsets, err := s.FetchOffsets(s.t.Context(), group)
	if o, _ := offsets.Lookup(topic, 0); err != nil || o.At != at || o.Metadata != "mine" {
		s.t.Fatalf("group %s has committed %+v (%v), want %d", group, o, err, at)
	}
}

// read returns the first n committed records of a topic, as sorted texts.
func (s *kafkaBroker) read(topic string, n int) (all []string) {
	s.t.Helper()
	c := s.client(kgo.ConsumeTopics(topic))
	defer c.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	for len(all) < n {
		if ctx.Err() != nil {
			s.t.Fatalf("topic %s has %d records, want %d", topic, len(all), n)
		}
		c.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			all = append(all, fmt.Sprintf("%d:%012d %d %#v %q %q", r.Partition, r.Offset, r.Timestamp.UnixMilli(), r.Key, r.Value, r.Headers))
		})
	}
	slices.Sort(all)
	return all
}

func (s *kafkaBroker) wantSame(other *kafkaBroker, topic string, n int) {
	s.t.Helper()
	a, b := s.read(topic, n), other.read(topic, n)
	for i := range max(len(a), len(b)) {
		if len(a) != len(b) || a[i] != b[i] {
			s.t.Fatalf("topic %s has %d and %d records, and they differ:\n%s\n%s", topic, len(a), len(b), a[min(i, len(a)-1)], b[min(i, len(b)-1)])
		}
	}
}

func importedRecords(topic string, partition int32, n int) (rs []*kgo.Record) {
	for i := range n {
		rs = append(rs, &kgo.Record{
			Topic: topic, Partition: partition, Key: [][]byte{nil, {}, []byte("k")}[i%3], Value: fmt.Appendf(nil, "%050d", i),
			Timestamp: time.Now().Add(-time.Duration(i) * time.Millisecond), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte{0xff}}},
		})
	}
	return rs
}

// transact writes a transaction of n records for each outcome.
func (s *kafkaBroker) transact(topic string, n int, outcomes ...kgo.TransactionEndTry) {
	s.t.Helper()
	c := s.client(kgo.TransactionalID("writer of " + topic))
	for _, outcome := range outcomes {
		must(s.t, c.BeginTransaction())
		client.Produce(s.t, c, importedRecords(topic, 0, n)...)
		must(s.t, c.EndTransaction(s.t.Context(), outcome))
	}
}

func TestImportFromKafkaKeepsEveryOffset(t *testing.T) {
	t.Parallel()
	fake, err := kfake.NewCluster(kfake.NumBrokers(2), kfake.EnableSASL(), kfake.EnableACLs(), kfake.Superuser("SCRAM-SHA-512", "mover", sourcePassword))
	must(t, err)
	t.Cleanup(fake.Close)
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	there := newKafkaBroker(t, fake.ListenAddrs()[0], kgo.SASL(scram.Auth{User: "mover", Pass: sourcePassword}.AsSha512Mechanism()))
	here := newKafkaBroker(t, b.Kafka, kgo.SASL(scram.Auth{User: "guest", Pass: "guest"}.AsSha512Mechanism()))
	ctx, writer := t.Context(), there.client(kgo.ProducerBatchCompression(kgo.GzipCompression()))
	there.create("orders", 3, "retention.ms=-1")
	there.create("payments", 1)
	there.create("taken", 1)
	client.Produce(t, writer, slices.Concat(importedRecords("orders", 0, 100), importedRecords("orders", 2, 10))...)
	var cut kadm.Offsets
	cut.AddOffset("orders", 0, 40, -1) // within a batch
	cut.AddOffset("orders", 2, 10, -1) // all
	_, err = there.DeleteRecords(ctx, cut)
	must(t, err)
	there.transact("payments", 5, kgo.TryAbort, kgo.TryCommit, kgo.TryAbort, kgo.TryCommit, kgo.TryAbort)
	there.commit("billing", "orders", 70)
	there.commit("ledger", "payments", 30)
	_, err = there.CreateACLs(ctx, kadm.NewACLs().Allow("User:app").Topics("ord").ResourcePatternType(kadm.ACLPatternPrefixed).Operations(kadm.OpRead))
	must(t, err)
	here.create("taken", 1)
	here.create("orders", 1) // an unused topic is taken over
	client.Produce(t, here.client(), importedRecords("taken", 0, 1)...)

	login := "kafka " + fake.ListenAddrs()[0] + " -source-user mover -source-password-file "
	importSays(t, b, login+fileWith(t, "wrong"), 1, "connecting to Kafka")
	importSays(t, b, "kafka mover:"+sourcePassword+"@"+fake.ListenAddrs()[0], 1, "BROKERS is")
	line := login + fileWith(t, sourcePassword+"\r\n")
	importSays(t, b, line+" -dry-run", 1, "left: topic 'taken'", "exists here, and has had other records", "would leave 1 object")
	importSays(t, b, line+" -topics order", 1, "no topic that matches")
	line += " -except-topics taken"
	importSays(t, b, line+" -dry-run", 0, "orders 3 60 created", "retention.ms=-1", `group "billing"`, "ACLs to copy: 1", "nothing has changed")
	admin.CommandSays(t, b, "topic show payments", 1)

	importSays(t, b, line, 0, "orders 3 110 110 60 60 takes no other", "payments 1 30 30 10 10", `"app" has ACLs and is no user here`)
	there.wantSame(here, "orders", 60)
	there.wantSame(here, "payments", 10)
	here.wantCommitted("billing", "orders", 70)
	here.wantCommitted("ledger", "payments", 30)
	admin.CommandSays(t, b, "topic show orders", 0, "retention.ms=-1")
	acls, err := here.DescribeACLs(ctx, kadm.NewACLs().Allow("User:app").AllowHosts().Topics("ord").ResourcePatternType(kadm.ACLPatternPrefixed).Operations(kadm.OpRead))
	if err != nil || len(acls) != 1 || len(acls[0].Described) != 1 {
		t.Fatalf("the ACLs are %+v (%v)", acls, err)
	}
	if err := here.client().ProduceSync(ctx, importedRecords("orders", 1, 1)...).FirstErr(); !errors.Is(err, kerr.PolicyViolation) {
		t.Fatalf("a producer gets %v during the import", err)
	}
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	closed := ch.NotifyClose(make(chan *amqp.Error, 1))
	must(t, ch.Publish("", "orders", false, false, amqp.Publishing{}))
	if err := <-closed; !strings.Contains(err.Reason, "is being imported") {
		t.Fatalf("a publisher gets %v during the import", err)
	}

	// A follower outlasts the node, finds a new topic, and does not take a group back.
	here.commit("billing", "orders", 90)
	follower := startImport(t, b, line+" -follow")
	await(t, "the follower", func() error {
		return follower.says(`group "ledger" has no members at the source, and its offsets are here`)
	})
	must(t, b.Kill())
	there.create("late", 1)
	client.Produce(t, writer, slices.Concat(importedRecords("orders", 1, 20), importedRecords("late", 0, 3))...)
	must(t, b.Start())
	there.wantSame(here, "orders", 80)
	there.wantSame(here, "late", 3)
	follower.cancel()
	follower.ends(t, 0, "orders 3 130 130")
	here.wantCommitted("billing", "orders", 90)

	open := there.client(kgo.TransactionalID("slow"))
	must(t, open.BeginTransaction())
	client.Produce(t, open, importedRecords("payments", 0, 2)...)
	importSays(t, b, line+" -finish", 1, "nothing was finished: partition 0 of topic 'payments' has an open transaction")
	must(t, open.EndTransaction(ctx, kgo.TryCommit))
	importSays(t, b, line+" -finish", 0, "payments 1 33 33 2 12 finished")
	own := importedRecords("payments", 0, 1)
	if client.Produce(t, here.client(), own...); own[0].Offset != 33 {
		t.Fatalf("the first record after the import has offset %d", own[0].Offset)
	}
	client.Produce(t, writer, importedRecords("late", 0, 1)...)
	importSays(t, b, line, 0, "'late' was written at the source after its import was finished")
	importSays(t, b, line+" -finish", 1, "left: topic 'late': it was written at the source after its import was finished")
	importSays(t, b, "list", 0, "payments 13 true Kafka cluster")
	must(t, b.Stop())
	admin.CheckLog(t, b)
}
