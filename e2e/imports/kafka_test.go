package imports_test

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/logstore/record"
)

func TestRecordsAndGroupsFlowBack(t *testing.T) {
	t.Parallel()
	playScenes(t, harness.Start(t, harness.Options{Alone: true, Env: quickGroups}).Kafka)
}

func TestImportsOfOtherTopicsKeepTheirOwnReports(t *testing.T) {
	t.Parallel()
	old, b := harness.Start(t, harness.Options{Alone: true}).Kafka, harness.Start(t, harness.Options{})
	orders, bills := newMove(t, "orders", 1, old, b), newMove(t, "bills", 1, old, b)
	awaitReports := func(want ...string) {
		t.Helper()
		awaitLong(t, "the reports", func() error {
			var reports []struct{ Rows []struct{ Name string } }
			text, err := readPage("guest:guest@" + b.HTTP + "/api/polylog/moves")
			must(t, errors.Join(err, json.Unmarshal([]byte(text), &reports)))
			var got []string
			for _, r := range reports {
				got = append(got, fmt.Sprint(r.Rows))
			}
			if slices.Sort(got); !slices.Equal(got, want) {
				return fmt.Errorf("they have the rows %q, not %q", got, want)
			}
			return nil
		})
	}
	bills.finish()
	orders.there.write(1)
	orders.newGroup("g").commit(orders.there, 1)
	orders.importWith("").ends(0)
	crashing, ending := orders.follow(), bills.importWith("-follow -back -groups .*")
	awaitReports("[{bills}]", "[{orders} {orders-g}]")
	orders.start("import forget").ends(1, "an import from Kafka has just reported")
	crashing.kill()
	ending.stop()
	awaitReports("[{orders} {orders-g}]")
	orders.importWith("-follow -back -topics orders|bills")
	awaitReports("[{bills} {orders} {orders-g}]")
}

func TestOnlyWhatCanFlowBackIsConfirmed(t *testing.T) {
	t.Parallel()
	old, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{})
	kafkasLimitBindsAllProtocols(newMove(t, "limited", 1, old.Kafka, b))
}

func TestClientsCreateNothingThatKafkaWouldLack(t *testing.T) {
	t.Parallel()
	old, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{})
	m := newMove(t, "orders", 1, old.Kafka, b)
	produce := func() error {
		c := m.here.client(kgo.AllowAutoTopicCreation(), kgo.UnknownTopicRetries(0))
		defer c.Close()
		return c.ProduceSync(t.Context(), &kgo.Record{Topic: "refunds"}).FirstErr()
	}
	m.finish()
	follower := m.importWith("-follow -back -topics orders.* -except-topics orders-own")
	m.start("import status -may-move -topic orders -wait 1m").ends(0)
	create := func(name string) error {
		_, err := m.here.CreateTopic(t.Context(), 1, 1, nil, name)
		return err
	}
	for name, want := range map[string]error{"orders": kerr.TopicAlreadyExists, "orders-new": kerr.PolicyViolation, "orders-own": nil, "other": nil} {
		if err := create(name); !errors.Is(err, want) {
			t.Errorf("the creator of %s gets %v, want %v", name, err, want)
		}
	}
	m.start("topic create orders-local").ends(0, "will NOT get this topic's records")
	if err := produce(); !errors.Is(err, kerr.UnknownTopicOrPartition) {
		t.Errorf("a producer of a topic that Kafka lacks gets %v", err)
	}
	register := func(subject string) error {
		res, err := http.Post("http://guest:guest@"+b.HTTP+"/api/schemas/subjects/"+subject+"/versions", "application/json", strings.NewReader(`{"schema":"\"int\""}`))
		must(t, err)
		defer res.Body.Close()
		if res.StatusCode != http.StatusOK {
			return errors.New(res.Status)
		}
		return nil
	}
	admin.CallAPI(t, b.HTTP, "PUT schemas/mode/open", `{"mode":"READWRITE"}`)
	must(t, register("open"))
	if register("refunds") == nil {
		t.Error("a schema that the old registry lacks is registered")
	}
	follower.stop()
	must(t, errors.Join(produce(), register("refunds"), create("orders-new")))
}

func TestAnAbortedFirstTransactionPutsNoConsumerOutOfRange(t *testing.T) {
	t.Parallel()
	old, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{})
	m := newMove(t, "orders", 1, old.Kafka, b)
	m.importWith("").ends(0)
	m.there.transact(1, 0)
	m.importWith("").ends(0)
	m.there.transact(1, 2)
	m.importWith("").ends(0)
	topics, err := m.here.ListTopics(t.Context(), m.topic)
	must(t, err)
	req, partition := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	partition.PartitionMaxBytes = 1 << 20
	req.Topics = []kmsg.FetchRequestTopic{{Topic: m.topic, TopicID: topics[m.topic].ID, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
	res, err := req.RequestWith(t.Context(), m.here.client())
	must(t, err)
	if got := res.Topics[0].Partitions[0]; got.ErrorCode != 0 || len(got.RecordBatches) == 0 {
		t.Errorf("a consumer at offset 0 gets %d bytes and the error %v", len(got.RecordBatches), kerr.ErrorForCode(got.ErrorCode))
	}
}

// playScenes gives each scene a topic of its own on the same two brokers.
func playScenes(t *testing.T, old string) {
	b := harness.Start(t, harness.Options{Env: append([]string{"POLYLOG_RETENTION_INTERVAL=1s", "POLYLOG_GROUP_REPLAY_WINDOW=0s", "POLYLOG_GROUP_DISCOVERY_TIME=0s"}, quickGroups...)})
	for _, scene := range []struct {
		topic      string
		partitions int32
		play       func(*move)
	}{
		{"returns", 2, producersAndGroupsMoveAndReturn}, {"holes", 1, groupsAreTranslatedAcrossHoles},
		{"foreign", 1, foreignRecordsAreNamedAndPassed}, {"emptied", 1, removedRecordsAreNotSentAgain},
		{"refused", 1, refusedRecordsWait}, {"rewound", 1, aResetAtTheOldBrokerStays},
		{"keyless", 1, keylessRecordsPassIntoACompactedTopic}, {"settled", 1, deletingPoliciesAreNamed},
		{"pending", 1, aGroupIsReadyOnlyAfterItsTransaction}, {"replayed", 1, aNewCopyTellsOfAnUndoneReset},
		{"narrow", 1, aLeftTopicStaysInSight}, {"purged", 1, removedTombstonesAreNamed},
		{"worked", 1, settledRecordsWaitForTheImporter},
		{"rewritten", 1, aRewrittenSourceIsNamed}, {"unsent", 1, reopenNamesWhatHasNotFlowedBack},
	} {
		t.Run(scene.topic, func(t *testing.T) {
			t.Parallel()
			scene.play(newMove(t, scene.topic, scene.partitions, old, b))
		})
	}
}

func producersAndGroupsMoveAndReturn(m *move) {
	early, late := m.newGroup("early"), m.newGroup("late")
	m.there.write(100)
	m.importWith("-back").ends(1, "-back needs -follow")
	m.importWith("-back -dry-run").ends(0, "returns 2 100 created", "nothing has changed")
	follower := m.follow()
	late.readAndStop(m.there, 10, follower)
	early.readAndStop(m.there, 30, follower)
	early.readAndStop(m.here, 30, follower)

	m.finish()
	for _, codec := range []kgo.CompressionCodec{kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()} {
		m.here.write(50, kgo.ProducerBatchCompression(codec))
		m.wantSame()
	}
	late.readAndStop(m.there, 250, follower)
	late.readRest(m.here)
	early.readAndStop(m.here, 100, follower)
	early.readRest(m.there)
	m.finish() // what has flowed back is no late record

	m.here.write(10)
	m.reopen().ends(0, "start its producers at Kafka")
	if err := m.here.client().ProduceSync(m.t.Context(), &kgo.Record{}).FirstErr(); !errors.Is(err, kerr.PolicyViolation) {
		m.t.Fatalf("a producer of the reopened topic gets %v", err)
	}
	m.there.write(10)
	m.finish()
	m.here.write(10)
	m.wantSame()
	follower.signal(os.Interrupt).ends(0, "returns 2 330 330", "; 0 offsets wait")
}

func groupsAreTranslatedAcrossHoles(m *move) {
	g := m.newGroup("g")
	m.there.write(10)
	m.finish()
	copied := m.records(1)[0] // as by a program that passes headers on
	copied.Headers = []kgo.RecordHeader{{Key: "polylog-offset", Value: []byte("999999")}}
	m.here.send(m.here.client(), copied)
	m.here.transact(20, 5)
	follower := m.follow()
	m.there.awaitEnd(m.written)
	here := m.here.read(m.written)
	for i, r := range m.there.read(m.written)[10:] {
		if want := fmt.Sprint(here[10+i].Offset); string(r.Headers[len(r.Headers)-1].Value) != want || string(r.Value) != fmt.Sprint(10+i) {
			m.t.Fatalf("record %d has the value %s and the headers %q, and is at offset %s here", 10+i, r.Value, r.Headers, want)
		}
	}
	g.readAndStop(m.there, 33, follower)
	g.readAndStop(m.here, 28, follower) // up to a marker
	follower.kill()
	follower = m.follow()
	follower.says("can start on either side")
	g.readAndStop(m.there, 17, follower)
	g.readRest(m.here)
	m.reopen().ends(1, "has other offsets at Kafka")
	m.here.write(1)
	m.there.awaitEnd(m.written)
}

func foreignRecordsAreNamedAndPassed(m *move) {
	g := m.newGroup("g")
	m.finish()
	first, second := m.follow(), m.follow()
	m.here.write(10)
	m.there.awaitEnd(10)
	first.kill()
	m.there.write(3)
	m.here.write(10)
	g.readAndStop(m.there, 18, second)
	g.readRest(m.here)
	m.there.awaitEnd(23)
	m.reopen().ends(1, "was written on both sides")
	second.signal(os.Interrupt).ends(1, "left: topic 'foreign': it was written at the source after")
}

func removedRecordsAreNotSentAgain(m *move) {
	m.finish()
	follower := m.follow()
	m.here.write(10)
	m.there.awaitEnd(10)
	follower.kill() // most likely before it has stored its position
	m.there.empty()
	m.here.write(5)
	follower = m.follow()
	m.there.awaitEnd(15)
	if r := m.there.read(1)[0]; string(r.Value) != "10" {
		m.t.Fatalf("the copy goes on with record %s", r.Value)
	}
	follower.signal(os.Interrupt).ends(0)

	m.here.write(5)
	m.here.empty()
	m.here.write(1)
	follower = m.follow()
	m.there.awaitEnd(16)
	follower.signal(os.Interrupt).ends(1, "the offsets 15 to 19 were removed here")
}

func settledRecordsWaitForTheImporter(m *move) {
	m.finish()
	m.here.set("ack.policy", "until-read")
	follower := m.follow()
	awaitLong(m.t, "the importer's first report", func() error {
		text, err := readPage("guest:guest@" + m.http + "/api/polylog/moves")
		if err == nil && !strings.Contains(text, `"`+m.topic+`"`) {
			err = fmt.Errorf("the reports are %s", text)
		}
		return err
	})
	m.here.write(10)
	m.there.awaitEnd(10)
	m.start("queue purge " + m.topic).ends(0)
	awaitLong(m.t, "the deletion of the copied records", func() error {
		starts, err := m.here.ListStartOffsets(m.t.Context(), m.topic)
		if start, _ := starts.Lookup(m.topic, 0); err == nil && start.Offset != 10 {
			err = fmt.Errorf("the topic starts at %d", start.Offset)
		}
		return err
	})
	follower.kill()
	m.here.write(5)
	m.start("queue purge " + m.topic).ends(0)
	time.Sleep(3 * time.Second) // several sweeps
	follower = m.follow()
	m.there.awaitEnd(15)
	follower.stop()
}

func refusedRecordsWait(m *move) {
	m.finish()
	m.there.set("max.message.bytes", "2000")
	m.here.write(500) // one batch here, and several there
	large := m.records(1)[0]
	large.Key = make([]byte, 5000)
	rand.Read(large.Key)
	m.here.send(m.here.client(), large)
	m.here.write(5)
	address, err := harness.FreeAddress()
	must(m.t, err)
	follower := m.importWith("-follow -back -metrics " + address)
	follower.says("Raise max.message.bytes")
	m.there.awaitEnd(500)
	awaitPage(m.t, address+"/readyz", "ready")
	awaitPage(m.t, address+"/metrics", `polylog_import_joined{vhost="/"} 1`, `polylog_import_conflicts{vhost="/"} 1`,
		`polylog_import_waiting_messages{vhost="/",topic="refused",to="there"} 6`, `polylog_import_crossed_total{vhost="/",topic="refused",to="there"} 500`)
	m.there.set("max.message.bytes", "20000")
	m.wantSame()

	_, err = m.here.UpdatePartitions(m.t.Context(), 2, m.topic)
	must(m.t, err)
	m.here.write(10)
	follower.says("has 2 partitions here and 1 at the source")
	m.importWith("-back -dry-run").ends(1, "left: the reverse replication of topic 'refused'", "copied back")
	_, err = m.there.UpdatePartitions(m.t.Context(), 2, m.topic)
	must(m.t, err)
	m.wantSame()
	follower.signal(os.Interrupt).ends(0)
}

func keylessRecordsPassIntoACompactedTopic(m *move) {
	m.finish()
	m.there.set("cleanup.policy", "compact")
	m.here.write(6)
	follower := m.follow()
	m.there.awaitEnd(6)
	here := m.here.read(6)
	for i, r := range m.there.read(6) {
		if want := fmt.Sprint("polylog-offset-", i); here[i].Key == nil && string(r.Key) != want {
			m.t.Errorf("a record without a key has got %q, not %q", r.Key, want)
		}
	}
	follower.signal(os.Interrupt).ends(0)
}

func deletingPoliciesAreNamed(m *move) {
	m.finish()
	m.here.set("ack.policy", "delete")
	m.follow().says("set ack.policy=until-read")
}

func aGroupIsReadyOnlyAfterItsTransaction(m *move) {
	g, last := m.newGroup("g"), m.newGroup("z") // a round announces its groups by name
	m.there.write(10)
	g.commit(m.there, 1)
	last.commit(m.there, 1)
	m.importWith("").ends(0)
	for i, s := range []*kafkaSide{m.there, m.here} {
		end := g.commitInTransaction(s, int64(3+i))
		follower := m.follow().says(last.readyLine())
		if follower.count(g.readyLine()) > 0 {
			m.t.Fatal("the group is announced while its offsets are in a transaction")
		}
		end()
		follower.says(g.readyLine()).stop()
		for _, side := range []*kafkaSide{m.there, m.here} {
			offsets, err := side.FetchOffsets(m.t.Context(), g.name)
			if o, _ := offsets.Lookup(m.topic, 0); err != nil || o.At != int64(3+i) {
				m.t.Fatalf("the group is at offset %d, and its transaction has committed %d (%v)", o.At, 3+i, err)
			}
		}
	}

	_, err := m.here.CreateTopic(m.t.Context(), 1, 1, nil, m.topic+"-new")
	must(m.t, err)
	var start kadm.Offsets
	start.AddOffset(m.topic+"-new", 0, 0, -1)
	must(m.t, m.here.CommitAllOffsets(m.t.Context(), g.name, start))
	m.follow().says("can start only here, because the source does not get these of its topics: pending-new")
}

func aNewCopyTellsOfAnUndoneReset(m *move) {
	g := m.newGroup("g")
	m.there.write(10)
	g.commit(m.there, 10)
	m.follow().says(g.readyLine()).stop()
	g.commit(m.there, 2)
	m.follow().says("resumes at the source at offset 10 of partition 0 of topic 'replayed' instead of 2")
}

func aLeftTopicStaysInSight(m *move) {
	_, err := m.here.CreateTopic(m.t.Context(), 2, 1, nil, m.topic)
	must(m.t, err)
	address, err := harness.FreeAddress()
	must(m.t, err)
	m.importWith("-follow -back -metrics " + address).says("not imported: topic 'narrow'")
	awaitPage(m.t, address+"/metrics", `polylog_import_conflicts{vhost="/"} 1`)
}

func removedTombstonesAreNamed(m *move) {
	m.there.set("cleanup.policy", "compact")
	m.finish()
	m.here.set("delete.retention.ms", "1")
	m.here.set("segment.ms", "1")
	m.here.send(m.here.client(), &kgo.Record{Key: []byte("deleted")}, &kgo.Record{Key: []byte("kept"), Value: []byte("1")})
	awaitLong(m.t, "the tombstone goes", func() error {
		if m.here.read(1)[0].Value == nil {
			return errors.New("it is still there")
		}
		return nil
	})
	m.follow().says("keys that were deleted there may still exist").signal(os.Interrupt).ends(1, "left: the reverse replication of partition 0")
}

// The node gets a record that the old broker lacks, as if that had lost it.
func aRewrittenSourceIsNamed(m *move) {
	m.there.write(3)
	m.importWith("").ends(0)
	b := record.NewBuilder()
	b.SetBaseOffset(3)
	b.Append(time.Now().UnixMilli(), nil, []byte("lost"), nil)
	batch, err := b.AppendTo(nil)
	must(m.t, err)
	body := fmt.Appendf(nil, "[{\"topic\":%q,\"from\":3,\"to\":4,\"bytes\":%d}]\n%s", m.topic, len(batch), batch)
	res, err := http.Post("http://guest:guest@"+m.http+"/api/polylog/imports/%2F/records", "application/octet-stream", bytes.NewReader(body))
	must(m.t, err)
	if res.Body.Close(); res.StatusCode != http.StatusNoContent {
		m.t.Fatal(res.Status)
	}
	m.there.write(3)
	m.importWith("-finish").ends(1, "has another record at offset 3 at the source")
}

func reopenNamesWhatHasNotFlowedBack(m *move) {
	m.finish()
	m.here.transact(1, 2)
	m.reopen().ends(1, "do not delete it yet")
	follower := m.follow()
	m.there.awaitEnd(2)
	follower.stop()
	m.here.write(3)
	m.reopen().ends(1, "do not delete it yet")
}

func aResetAtTheOldBrokerStays(m *move) {
	g := m.newGroup("g")
	m.there.write(10)
	follower := m.follow()
	g.readAndStop(m.there, 10, follower)
	g.commit(m.there, 2)
	follower.says("it is further here than at the source")
	offsets, err := m.there.FetchOffsets(m.t.Context(), g.name)
	if o, _ := offsets.Lookup(m.topic, 0); err != nil || o.At != 2 {
		m.t.Fatalf("the group is at offset %d (%v)", o.At, err)
	}

	for _, s := range []*kafkaSide{m.there, m.here} {
		s.client(kgo.ConsumerGroup(g.name), kgo.ConsumeTopics(m.topic))
	}
	follower.says("has members on both sides")
	if out := follower.output(); strings.Count(out, "can start on either side") != 1 {
		m.t.Fatal("the group was announced with other offsets on the two sides")
	}
}
