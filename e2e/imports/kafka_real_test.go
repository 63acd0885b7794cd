package imports_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestRealKafkaMovesInAndOutAgain(t *testing.T) {
	seed.Soak(t)
	peer, err := harness.LaunchKafka("transaction.state.log.num.partitions=1", "producer.id.expiration.check.interval.ms=200",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true")
	must(t, err)
	t.Cleanup(func() { must(t, peer.Close()) })
	t.Run("scenes", func(t *testing.T) {
		playScenes(t, peer.Address)
		playKafkaScenes(t, peer.Address)
		playVerdictScenes(t, peer.Address)
	})
	t.Run("limit", func(t *testing.T) { // it ends its node's only move
		kafkasLimitBindsAllProtocols(newMove(t, "limited", 1, peer.Address, harness.Start(t, harness.Options{})))
	})
	t.Run("kills", func(t *testing.T) {
		nodes := harness.StartCluster(t, harness.ClusterOptions{Env: quickGroups}).Nodes
		moveUnderKills(newMove(t, "kills", 3, peer.Address, nodes...), peer, nodes)
	})
}

// playKafkaScenes plays the scenes that depend on how Kafka itself behaves.
func playKafkaScenes(t *testing.T, old string) {
	b := harness.Start(t, harness.Options{Env: quickGroups})
	for topic, play := range map[string]func(*move){
		"rights": missingRightsAreNamed, "expired": anExpiredProducerGoesOn, "early": kafkasDefaultsBindProducersHere,
		"large": aLargeRecordWithoutAPublisherIsNamed,
	} {
		t.Run(topic, func(t *testing.T) {
			t.Parallel()
			play(newMove(t, topic, 1, old, b))
		})
	}
}

func missingRightsAreNamed(m *move) {
	g, ctx := m.newGroup("g"), m.t.Context()
	m.there.write(10)
	g.read(m.there, 5)
	m.finish()
	allow := func(b *kadm.ACLBuilder, operations ...kadm.ACLOperation) {
		_, err := m.there.CreateACLs(ctx, b.Allow("User:ANONYMOUS").ResourcePatternType(kadm.ACLPatternLiteral).Operations(operations...))
		must(m.t, err)
	}
	allow(kadm.NewACLs().Topics(m.topic), kadm.OpRead, kadm.OpDescribeConfigs)
	allow(kadm.NewACLs().Groups(g.name), kadm.OpDescribe)
	m.here.write(10)
	g.read(m.here, 10)
	m.importWith("-back -dry-run").ends(1, "topic 'rights': the source's user lacks the Write permission", `"rights-g": the source's user lacks the Read permission`)
	follower := m.follow()
	follower.says("will wait: the source's user lacks the Write permission")
	follower.says("The user needs the Write permission")
	allow(kadm.NewACLs().Topics(m.topic), kadm.OpWrite)
	m.wantSame()
	follower.says(`the offsets of group "rights-g" are not copied back`)
	allow(kadm.NewACLs().Groups(g.name), kadm.OpRead)
	follower.says("can start on either side")
	g.readRest(m.there)
	follower.signal(os.Interrupt).ends(0)
}

func kafkasDefaultsBindProducersHere(m *move) {
	m.finish()
	early := &kgo.Record{Timestamp: time.Now().Add(24 * time.Hour)}
	for _, s := range []*kafkaSide{m.there, m.here} {
		if err := s.client().ProduceSync(m.t.Context(), new(*early)).FirstErr(); !errors.Is(err, kerr.InvalidTimestamp) {
			m.t.Errorf("a record of tomorrow gets %v from %s", err, s.addresses)
		}
	}
}

// Kafka forgets a producer a day after the time of its last record, so old records hurry that.
func anExpiredProducerGoesOn(m *move) {
	writeOld := func() {
		rs := m.records(10)
		for _, r := range rs {
			r.Timestamp = time.Now().Add(-48 * time.Hour)
		}
		m.here.send(m.here.client(), rs...)
		m.there.awaitEnd(m.written)
		awaitLong(m.t, "the producer's expiry", func() error {
			described, err := m.there.DescribeProducers(m.t.Context(), kadm.TopicsSet{m.topic: {0: {}}})
			if len(described.SortedProducers()) > 0 {
				return errors.New("it is still known")
			}
			return err
		})
	}
	m.finish()
	frozen := m.follow()
	writeOld()
	frozen.signal(syscall.SIGSTOP)
	stopped, other := time.Now(), m.follow()
	for time.Since(stopped) < 12*time.Second { // longer than a copy trusts its look at Kafka
		writeOld()
	}
	other.kill()
	frozen.signal(syscall.SIGCONT)
	writeOld()
	m.wantSame()
	frozen.signal(os.Interrupt).ends(0)
}

// keepWriting writes on one side until stop is called.
func (s *kafkaSide) keepWriting() (stop func()) {
	c := s.client()
	ctx, cancel := context.WithCancel(s.t.Context())
	var writing sync.WaitGroup
	writing.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) { // bounds the load
			if err := c.ProduceSync(s.t.Context(), s.records(30)...).FirstErr(); err != nil {
				s.t.Error(err)
				return
			}
		}
	})
	stop = func() {
		cancel()
		writing.Wait()
	}
	s.t.Cleanup(stop)
	return stop
}

// moveUnderKills moves the producers here, back and here again. In each phase two groups change
// sides in opposite directions, and the command, Kafka and a node are killed under load. A second
// copy of the command runs all the time, through another node, and is frozen now and then.
func moveUnderKills(m *move, peer *harness.Peer, nodes []*harness.Broker) {
	t, random := m.t, seed.Rand(m.t)
	aWhile := func() { time.Sleep(time.Duration(300+random.IntN(1500)) * time.Millisecond) }
	groups, sides := []*group{m.newGroup("a"), m.newGroup("b")}, []*kafkaSide{m.there, m.here}
	m.there.write(300)
	m.importWith("").ends(0)
	m.http = nodes[1].HTTP
	reserve := m.follow()
	m.http = nodes[0].HTTP
	for phase := range 4 {
		follower, stop := m.follow(), sides[phase%2].keepWriting()
		faults := []func(){
			func() { follower.kill(); follower = m.follow() },
			func() {
				must(t, errors.Join(peer.Kill(), peer.Begin()))
				m.there.end()
			},
			func() {
				n := nodes[random.IntN(len(nodes))]
				must(t, n.Kill())
				aWhile()
				must(t, n.Start())
			},
			func() { reserve.signal(syscall.SIGSTOP); aWhile(); reserve.signal(syscall.SIGCONT) },
		}
		for _, i := range random.Perm(len(faults)) {
			aWhile()
			faults[i]()
		}
		follower.kill() // it may have met a side's absence at its start
		follower = m.follow()
		for i, g := range groups {
			g.read(sides[(phase+i)%2], 100)
			g.awaitEqualOffsets()
		}
		stop()
		if phase%2 == 0 {
			m.finish()
		} else {
			m.reopen().ends(0)
		}
		follower.kill()
	}
	m.wantSame()
	for i, g := range groups {
		g.readRest(sides[i])
	}
	reserve.signal(os.Interrupt).ends(0)
	t.Logf("%d records are on both sides once, and each group has read each once", m.written)
}

// awaitEqualOffsets does not depend on which copy of the command has carried them.
func (g *group) awaitEqualOffsets() {
	awaitLong(g.t, "equal offsets", func() error {
		var sums [2]int64
		for i, s := range []*kafkaSide{g.there, g.here} {
			offsets, err := s.FetchOffsets(g.t.Context(), g.name)
			if err != nil {
				return err
			}
			offsets.Each(func(o kadm.OffsetResponse) { sums[i] += o.At })
		}
		if sums[0] != sums[1] {
			return fmt.Errorf("the offsets add up to %d at Kafka, and to %d here", sums[0], sums[1])
		}
		return nil
	})
}
