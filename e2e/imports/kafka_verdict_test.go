package imports_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

func TestVerdictsHoldInAMoveFromKafka(t *testing.T) {
	t.Parallel()
	env := append([]string{"POLYLOG_RETENTION_INTERVAL=1s"}, quickGroups...)
	playVerdictScenes(t, harness.Start(t, harness.Options{Alone: true, Env: env}).Kafka)
}

// playVerdictScenes gives each scene a topic of its own on the same two brokers.
func playVerdictScenes(t *testing.T, old string) {
	b := harness.Start(t, harness.Options{Env: quickGroups})
	for topic, play := range map[string]func(*move){
		"deployed": aDeploymentWaitsForTheVerdict, "paired": aSecondTopicHoldsNoGroupUp, "afresh": offsetsGoWithTheirTopic,
		"missed": missedDeletionsAreNamed, "trimmed": aLossOutlastsTheCommand, "forgotten": aGroupIsNotSetPastAForgottenProducer,
		"marked": aGroupBehindTheFirstMarkerMayMove, "hasty": anEarlyConsumerSkipsNothing,
		"waiting": aWaitingConsumerStaysInRange, "excluded": anExcludedGroupKeepsItsOffsetAtTheSource, "new": aNewGroupFollowsItsRecordsBack,
	} {
		t.Run(topic, func(t *testing.T) {
			t.Parallel()
			play(newMove(t, topic, 1, old, b))
		})
	}
}

// awaitRow waits until the status of a topic or group has the words, and returns the status.
func (m *move) awaitRow(name, words string) (said string) {
	m.t.Helper()
	awaitLong(m.t, words, func() error {
		time.Sleep(200 * time.Millisecond) // bounds the load
		var reports []struct {
			Rows []struct{ Name, Verdict, Reason, Trouble string }
		}
		text, err := readPage("guest:guest@" + m.http + "/api/polylog/moves")
		must(m.t, errors.Join(err, json.Unmarshal([]byte(text), &reports)))
		err = fmt.Errorf("no report has %s", name)
		for _, report := range reports {
			for _, r := range report.Rows {
				if said = fmt.Sprintf("%s: %s (%s)", r.Verdict, r.Reason, r.Trouble); r.Name == name && strings.Contains(said, words) {
					return nil
				} else if r.Name == name {
					err = fmt.Errorf("%s has %s", name, said)
				}
			}
		}
		return err
	})
	return said
}

func (g *group) awaitOffset(s *kafkaSide, oneOf ...int64) {
	g.t.Helper()
	awaitLong(g.t, "the group's offset", func() error {
		time.Sleep(100 * time.Millisecond) // bounds the load
		offsets, err := s.FetchOffsets(g.t.Context(), g.name)
		if o, found := offsets.Lookup(g.topic, 0); !found || !slices.Contains(oneOf, o.At) {
			return fmt.Errorf("it is %d, not %d (%v)", o.At, oneOf, err)
		}
		return nil
	})
}

func (s *kafkaSide) deleteTopic(name string) {
	s.t.Helper()
	_, err := s.DeleteTopic(s.t.Context(), name)
	must(s.t, err)
}

func aDeploymentWaitsForTheVerdict(m *move) {
	g, silent := m.newGroup("g"), m.newGroup("silent")
	mayMove := func(only string) *command { return m.start("import status -may-move -only " + only) }
	m.there.write(10)
	member := g.readAndStay(m.there, 6)
	m.there.client(kgo.ConsumerGroup(silent.name), kgo.ConsumeTopics(m.topic), kgo.DisableAutoCommit())
	address, err := harness.FreeAddress()
	must(m.t, err)
	follower := m.importWith("-follow -back -metrics " + address)
	m.awaitRow(silent.name, "must wait: it has members at the source")
	mayMove(g.name).ends(1, "group deployed-g must wait: it has members at the source", "STILL THERE")

	member.Close()
	m.awaitRow(g.name, "may move")
	m.awaitRow(m.topic, "may move")
	awaitPage(m.t, address+"/metrics", `polylog_import_verdicts{vhost="/",kind="group",verdict="may move"} 1`,
		`polylog_import_verdicts{vhost="/",kind="group",verdict="must wait"} 1`)
	m.finish()
	m.awaitRow(m.topic, "has moved")
	mayMove(m.topic+"|"+g.name).ends(0, "topic deployed has moved", "group deployed-g may move")

	g.commit(m.here, 2) // the last report is recent, and no longer true
	mayMove(g.name).ends(1, "must wait: its offsets were rewound here")
	follower.stop()
	g.commit(m.here, 3)
	m.follow().says("rewound here")
	m.finish()
	mayMove(g.name).ends(1, "must wait: its offsets were rewound here")
	g.awaitOffset(m.here, 3)
	g.commit(m.there, 3)
	m.awaitRow(g.name, "may move")
	g.commit(m.there, 5)
	g.awaitOffset(m.here, 5)
}

func anEarlyConsumerSkipsNothing(m *move) {
	g := m.newGroup("g")
	m.there.write(10)
	g.commit(m.there, 4)
	_, err := m.here.CreateTopic(m.t.Context(), 1, 1, nil, m.topic+"-other")
	must(m.t, err)
	joined := make(chan struct{}, 1)
	c := m.here.client(kgo.ConsumerGroup(g.name), kgo.ConsumeTopics(m.topic+"-other"), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) {
			select {
			case joined <- struct{}{}:
			default:
			}
		}))
	client.Arrival(m.t, joined)
	m.follow()
	m.here.awaitEnd(10)
	c.AddConsumeTopics(m.topic)
	if first := m.here.poll(c, 1)[0].Offset; first != 4 {
		m.t.Errorf("the group starts at offset %d", first)
	}
}

// A consumer that has auto-created the topic here is at offset 0, which the source has removed.
func aWaitingConsumerStaysInRange(m *move) {
	m.there.write(5)
	m.there.empty()
	m.there.write(5)
	m.newGroup("abandoned").commit(m.there, 2)
	wantEarliest := func(want int64) {
		m.t.Helper()
		starts, err := m.here.ListStartOffsets(m.t.Context(), m.topic)
		if start, _ := starts.Lookup(m.topic, 0); err != nil || start.Offset != want {
			m.t.Errorf("the earliest offset is %d, not %d: %v", start.Offset, want, err)
		}
	}
	m.importWith("").ends(0)
	wantEarliest(5)
	m.newGroup("sarama").commit(m.here, 0) // sarama skips to the end from an offset below the earliest
	for _, flags := range []string{"", "-finish"} {
		m.importWith(flags).ends(0)
		wantEarliest(0)
		c := m.here.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{m.topic: {0: kgo.NewOffset().At(0)}}), kgo.ConsumeResetOffset(kgo.NoResetOffset()))
		if first := m.here.poll(c, 1)[0].Offset; first != 5 {
			m.t.Errorf("the consumer starts at offset %d", first)
		}
	}
}

func anExcludedGroupKeepsItsOffsetAtTheSource(m *move) {
	g := m.newGroup("g")
	m.there.write(10)
	g.commit(m.there, 4)
	m.importWith("-except-groups " + g.name).ends(0)
	g.commit(m.here, 9) // it has started at the end
	g.commit(m.here, 10)
	member := m.here.client(kgo.ConsumerGroup(g.name), kgo.ConsumeTopics(m.topic), kgo.DisableAutoCommit())
	awaitLong(m.t, "the member", func() error {
		if id, _ := member.GroupMetadata(); id == "" {
			return errors.New("it has not joined")
		}
		return nil
	})
	m.follow()
	m.awaitRow(g.name, "must wait: it began to read topic 'excluded' here")
	member.Close()
	g.awaitOffset(m.there, 4)
	g.commit(m.here, 4)
	m.awaitRow(g.name, "may move")
	g.commit(m.here, 10)
	g.awaitOffset(m.there, 10)
}

// The group's first offset must not go to the source before the records that it has read.
func aNewGroupFollowsItsRecordsBack(m *move) {
	g := m.newGroup("g")
	m.finish()
	m.here.send(m.here.client(kgo.ProducerBatchCompression(kgo.NoCompression())), &kgo.Record{Value: make([]byte, 5000)})
	m.there.set("max.message.bytes", "1000")
	g.commit(m.here, 1)
	m.follow()
	m.awaitRow(g.name, "must wait")
	m.there.set("max.message.bytes", "100000")
	g.awaitOffset(m.there, 1)
}

func aSecondTopicHoldsNoGroupUp(m *move) {
	g, second := m.newGroup("g"), m.topic+"-second"
	_, err := m.there.CreateTopic(m.t.Context(), 1, 1, nil, second)
	must(m.t, err)
	m.there.write(10)
	var start kadm.Offsets
	start.AddOffset(second, 0, 0, -1)
	awaitLong(m.t, "a commit", func() error { return m.there.CommitAllOffsets(m.t.Context(), g.name, start) })
	g.commit(m.there, 1)
	follower := m.importWith("-follow -back -topics " + m.topic + ".*")
	m.awaitRow(g.name, "may move")
	finish := m.importWith("-finish")
	if finish.ends(0, "finished"); finish.count("also reads") > 0 {
		m.t.Error("-finish warns of a topic that the other command copies")
	}

	m.there.deleteTopic(second)
	m.awaitRow(second, "must wait: it is gone at the source")
	g.readAndStop(m.there, 5, follower)
	m.awaitRow(g.name, "may move")
}

// The offsets here are higher in the first topic than in the one that is imported afresh.
func offsetsGoWithTheirTopic(m *move) {
	g := m.newGroup("g")
	m.finish()
	m.here.transact(10, 1)
	m.follow()
	m.there.awaitEnd(10)
	g.commit(m.there, 5)
	g.awaitOffset(m.here, 22)
	m.here.deleteTopic(m.topic)
	g.awaitOffset(m.here, 5)

	m.finish()
	m.here.transact(1, 30)
	m.here.write(10)
	m.there.awaitEnd(50)
	member := g.readAndStay(m.there, 7)
	g.awaitOffset(m.here, 10, 14) // the exact offset of a group with members is searched only now and then
	member.Close()
	g.awaitOffset(m.here, 14)
	m.awaitRow(g.name, "may move")
}

func missedDeletionsAreNamed(m *move) {
	for name, value := range map[string]string{"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0"} {
		m.there.set(name, value)
	}
	producer := m.there.client()
	compactAway := func(r *kgo.Record) {
		m.there.send(producer, r)
		awaitLong(m.t, "compaction", func() error {
			time.Sleep(500 * time.Millisecond) // bounds the load
			m.there.send(producer, &kgo.Record{Key: []byte("filler"), Value: []byte("x")})
			if string(m.there.read(2)[1].Key) != "filler" {
				return errors.New("the key is still there")
			}
			return nil
		})
	}
	m.there.send(producer, &kgo.Record{Key: []byte("kept"), Value: []byte("1")}, &kgo.Record{Key: []byte("deleted"), Value: []byte("1")})
	m.importWith("").ends(0)
	m.there.set("delete.retention.ms", "100")
	compactAway(&kgo.Record{Key: []byte("deleted")})
	follower := m.follow().says("keys that were deleted at the source may live on here")
	m.awaitRow(m.topic, "must wait: keys that were deleted at the source may live on here")
	m.importWith("-finish").ends(1, "left:", "may live on here")
	m.start("topic set "+m.topic+" cleanup.policy=delete ack.policy=delete").ends(1, "is being imported")

	m.there.set("delete.retention.ms", "86400000")
	m.here.deleteTopic(m.topic)
	m.awaitRow(m.topic, "may move:  ()")
	follower.stop()
}

func aLossOutlastsTheCommand(m *move) {
	g := m.newGroup("g")
	m.finish()
	m.here.write(5)
	m.here.empty()
	m.here.write(1)
	const loss = "has moved:  (partition 0: the offsets 0 to 4 were removed here before they could flow back)"
	follower := m.follow()
	m.awaitRow(m.topic, loss)
	follower.kill()
	g.commit(m.there, 0)
	m.follow()
	m.awaitRow(g.name, ":") // only the second command reports the group
	m.awaitRow(m.topic, loss)
}

func aGroupIsNotSetPastAForgottenProducer(m *move) {
	g := m.newGroup("g")
	m.there.write(5)
	g.commit(m.there, 0)
	m.finish()
	m.there.write(3)
	m.here.write(10)
	g.commit(m.here, 15)
	m.follow()
	m.there.awaitEnd(18)
	m.awaitRow(g.name, "must wait: it has not read the records that only the source has")
	g.awaitOffset(m.there, 5)
	g.commit(m.there, 8)
	g.awaitOffset(m.there, 18)
	m.awaitRow(g.name, "may move")
}

// The marker is the first hole, so Kafka's offsets are equal up to the group's place.
func aGroupBehindTheFirstMarkerMayMove(m *move) {
	g := m.newGroup("g")
	m.finish()
	producer := m.here.client(kgo.TransactionalID(m.topic))
	must(m.t, producer.BeginTransaction())
	m.here.send(producer, m.records(1)...)
	must(m.t, producer.EndTransaction(m.t.Context(), kgo.TryCommit))
	m.here.awaitEnd(2)
	g.commit(m.here, 2)
	slow := m.newGroup("slow") // it passes the marker only after its offset has gone to Kafka
	member := slow.readAndStay(m.here, 1)
	mayMove := func(g *group) {
		awaitLong(m.t, "the verdict", func() error {
			status := m.start("import status -may-move -only " + g.name)
			if status.Wait() != 0 {
				time.Sleep(time.Second) // bounds the load
				return errors.New(status.output())
			}
			return nil
		})
	}
	m.follow()
	g.awaitOffset(m.there, 1)
	slow.awaitOffset(m.there, 1)
	mayMove(g)
	must(m.t, member.CommitRecords(m.t.Context(), &kgo.Record{Topic: m.topic, Offset: 1, LeaderEpoch: -1}))
	m.here.write(1)
	m.there.awaitEnd(2)
	member.Close()
	mayMove(g)
	mayMove(slow)
	g.awaitOffset(m.there, 1)
}
