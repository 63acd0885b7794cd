package imports_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

var quickGroups = []string{"POLYLOG_GROUP_INITIAL_DELAY=0s"}

// move is one topic on its way between two brokers. Its groups' names begin with the topic's.
type move struct {
	t           *testing.T
	topic, http string
	node        *harness.Broker
	there, here *kafkaSide
	written     int // the records' values are the numbers below this one
}

// newMove creates the topic at the old broker.
func newMove(t *testing.T, topic string, partitions int32, old string, nodes ...*harness.Broker) *move {
	m := &move{t: t, topic: topic, http: nodes[0].HTTP, node: nodes[0]}
	var addresses []string
	for _, n := range nodes {
		addresses = append(addresses, n.Kafka)
	}
	m.there, m.here = m.newSide(old), m.newSide(addresses...)
	_, err := m.there.CreateTopic(t.Context(), partitions, 1, nil, topic)
	must(t, err)
	m.there.end()
	return m
}

func (m *move) start(line string) *command { return startCommand(m.t, line+" -http "+m.http) }

func (m *move) importWith(flags string) *command {
	return m.start(fmt.Sprintf("import kafka %s -acls=false -topics %s -groups %[2]s.* %s", m.there.addresses[0], m.topic, flags))
}

func (m *move) follow() *command { return m.importWith("-follow -back") }
func (m *move) finish()          { m.t.Helper(); m.importWith("-finish").ends(0, "finished") }
func (m *move) reopen() *command { return m.start("import reopen " + m.topic) }

// kafkaSide is one of the two brokers.
type kafkaSide struct {
	*kadm.Client
	*move
	addresses []string
}

func (m *move) newSide(addresses ...string) *kafkaSide {
	s := &kafkaSide{move: m, addresses: addresses}
	s.Client = kadm.NewClient(s.client())
	return s
}

func (s *kafkaSide) client(opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(s.addresses...), kgo.DefaultProduceTopic(s.topic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
		kgo.MetadataMinAge(50 * time.Millisecond), kgo.FetchMaxWait(100 * time.Millisecond), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
	}, opts...)...)
	must(s.t, err)
	s.t.Cleanup(c.Close)
	return c
}

// records returns the next n numbered records.
func (m *move) records(n int) (rs []*kgo.Record) {
	for ; n > 0; n, m.written = n-1, m.written+1 {
		rs = append(rs, &kgo.Record{
			Key: [][]byte{nil, {}, []byte("k")}[n%3], Value: fmt.Append(nil, m.written), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte{0xff}}},
		})
	}
	return rs
}

func (s *kafkaSide) send(c *kgo.Client, rs ...*kgo.Record) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), longPatience)
	defer cancel()
	must(s.t, c.ProduceSync(ctx, rs...).FirstErr())
}

func (s *kafkaSide) write(n int, opts ...kgo.Opt) {
	s.t.Helper()
	c := s.client(opts...)
	defer c.Close()
	s.send(c, s.records(n)...)
}

// transact writes so many pairs of an aborted transaction and a committed one of n records.
func (s *kafkaSide) transact(pairs, n int) {
	s.t.Helper()
	c := s.client(kgo.TransactionalID(s.topic))
	defer c.Close()
	for range pairs {
		must(s.t, c.BeginTransaction())
		s.send(c, &kgo.Record{Value: []byte("aborted")})
		must(s.t, errors.Join(c.EndTransaction(s.t.Context(), kgo.TryAbort), c.BeginTransaction()))
		s.send(c, s.records(n)...)
		must(s.t, c.EndTransaction(s.t.Context(), kgo.TryCommit))
	}
}

// end returns the sum of the partitions' ends.
func (s *kafkaSide) end() (sum int64) {
	s.t.Helper()
	awaitLong(s.t, "the topic's end", func() error {
		ends, err := s.ListEndOffsets(s.t.Context(), s.topic)
		sum = 0
		ends.Each(func(o kadm.ListedOffset) { sum += o.Offset })
		return errors.Join(err, ends.Error())
	})
	return sum
}

// awaitEnd fails at once if the topic has got too much.
func (s *kafkaSide) awaitEnd(want int) {
	s.t.Helper()
	awaitLong(s.t, "the records", func() error {
		end := s.end()
		if end > int64(want) {
			s.t.Fatalf("the topic ends at %d, beyond %d", end, want)
		} else if end < int64(want) {
			return fmt.Errorf("the topic ends at %d, not %d", end, want)
		}
		return nil
	})
}

func (s *kafkaSide) poll(c *kgo.Client, n int) (rs []*kgo.Record) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), longPatience)
	defer cancel()
	for len(rs) < n {
		if rs = append(rs, c.PollRecords(ctx, n-len(rs)).Records()...); ctx.Err() != nil {
			s.t.Fatalf("%d of %d records have come", len(rs), n)
		}
	}
	return rs
}

// read returns the first n records, by partition and offset.
func (s *kafkaSide) read(n int) []*kgo.Record {
	s.t.Helper()
	c := s.client(kgo.ConsumeTopics(s.topic))
	defer c.Close()
	rs := s.poll(c, n)
	slices.SortStableFunc(rs, func(a, b *kgo.Record) int { return int(a.Partition - b.Partition) })
	return rs
}

// wantSame checks that both sides have each record, at the same offset.
func (m *move) wantSame() {
	m.t.Helper()
	m.there.awaitEnd(m.written)
	m.here.awaitEnd(m.written)
	text := func(r *kgo.Record) string {
		return fmt.Sprintf("%d:%d %d %#v %q %q", r.Partition, r.Offset, r.Timestamp.UnixMilli(), r.Key, r.Value, r.Headers)
	}
	there := m.there.read(m.written)
	for i, r := range m.here.read(m.written) {
		if text(r) != text(there[i]) {
			m.t.Fatalf("the record is %s here, and %s at the old broker", text(r), text(there[i]))
		}
	}
}

// group is a consumer group that may get no record twice.
type group struct {
	*move
	name string
	seen map[string]bool
}

func (m *move) newGroup(name string) *group {
	return &group{m, m.topic + "-" + name, map[string]bool{}}
}

// read joins the group on one side, reads and commits n records, and leaves.
func (g *group) read(s *kafkaSide, n int) { g.t.Helper(); g.readAndStay(s, n).Close() }

func (g *group) readAndStay(s *kafkaSide, n int) (member *kgo.Client) {
	g.t.Helper()
	c := s.client(kgo.ConsumerGroup(g.name), kgo.ConsumeTopics(g.topic), kgo.DisableAutoCommit())
	rs := s.poll(c, n)
	must(g.t, c.CommitRecords(g.t.Context(), rs...))
	for _, r := range rs {
		if g.seen[string(r.Value)] {
			g.t.Fatalf("group %s gets record %s again, at offset %d of partition %d", g.name, r.Value, r.Offset, r.Partition)
		}
		g.seen[string(r.Value)] = true
	}
	return c
}

// readAndStop is read, and then waits for the line that lets the group move.
func (g *group) readAndStop(s *kafkaSide, n int, follower *command) {
	g.t.Helper()
	member := g.readAndStay(s, n)
	before := follower.count(g.readyLine()) // the next line can come as soon as the member has left
	member.Close()
	follower.awaitMore(g.readyLine(), before)
}

func (g *group) readyLine() string {
	return fmt.Sprintf("group %q has no members, and can start on either side", g.name)
}

// commit sets the group's offset in the first partition, as an operator would.
func (g *group) commit(s *kafkaSide, offset int64) {
	g.t.Helper()
	var at kadm.Offsets
	at.AddOffset(g.topic, 0, offset, -1)
	must(g.t, s.CommitAllOffsets(g.t.Context(), g.name, at))
}

// commitInTransaction is commit, but takes effect when its result is called.
func (g *group) commitInTransaction(s *kafkaSide, offset int64) (end func()) {
	g.t.Helper()
	c := s.client(kgo.TransactionalID(g.name), kgo.TransactionTimeout(5*time.Minute), kgo.MaxVersions(kversion.V3_6_0()))
	return client.CommitInTransaction(g.t, c, g.name, g.topic, offset)
}

// readRest reads what the group has not seen, which never ends if it has skipped a record.
func (g *group) readRest(s *kafkaSide) { g.t.Helper(); g.read(s, g.written-len(g.seen)) }

func (s *kafkaSide) set(name, value string) {
	s.t.Helper()
	answers, err := s.AlterTopicConfigs(s.t.Context(), []kadm.AlterConfig{{Name: name, Value: &value}}, s.topic)
	must(s.t, err)
	must(s.t, answers[0].Err)
}

// empty removes all records of the first partition.
func (s *kafkaSide) empty() {
	s.t.Helper()
	var all kadm.Offsets
	all.AddOffset(s.topic, 0, -1, -1)
	answers, err := s.DeleteRecords(s.t.Context(), all)
	must(s.t, errors.Join(err, answers.Error()))
}
