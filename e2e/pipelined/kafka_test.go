package pipelined

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestKafkaRequestsTakeEffectInTheirOrder(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint("nodes=", nodes), func(t *testing.T) {
			t.Parallel()
			sim.Test(t)
			var b *harness.Broker
			if nodes == 1 {
				b = harness.Start(t, harness.Options{Alone: true})
			} else {
				b = harness.StartCluster(t, harness.ClusterOptions{}).Nodes[0]
			}
			conn, drawn := dialKafka(t, b.Kafka), seed.Of(t)
			const pairs = 150
			want := conn.playWaiting(kafkaNames("waiting").draw(drawn, pairs), func() {})
			steps := kafkaNames("pipelined").draw(drawn, pairs)
			expectKafkaOutcomes(t, steps, conn.playPipelined(steps), want)
		})
	}
}

// Kafka's controller answers before its brokers have a change, so the peer gets time after each.
func TestKafkaPeersAnswerAlike(t *testing.T) {
	seed.Soak(t)
	peer, err := harness.LaunchKafka("offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "metadata.max.idle.interval.ms=10")
	seed.Needs(t, "Kafka", err)
	t.Cleanup(func() { client.Must(t, peer.Close()) })
	kafka, drawn := dialKafka(t, peer.Address), seed.Of(t)
	kafka.awaitCoordinators()
	steps := kafkaNames("compared").draw(drawn, 300)
	want := kafka.playWaiting(steps, kafka.awaitMetadata)
	got := dialKafka(t, harness.Start(t, harness.Options{Alone: true}).Kafka).playPipelined(steps)
	expectKafkaOutcomes(t, steps, got, want)
}

func expectKafkaOutcomes(t *testing.T, steps []kafkaStep, got, want []string) {
	t.Helper()
	for i := range steps {
		if got[i] == want[i] {
			continue
		}
		var before strings.Builder
		for j := max(0, i-8); j < i; j++ {
			fmt.Fprintf(&before, "\n\t%s: %s", steps[j].name, got[j])
		}
		t.Fatalf("step %d, %q, gets %s, and %s if the client waits. Before it:%s", i, steps[i].name, got[i], want[i], &before)
	}
}

// kafkaConn is one connection, because a client library would spread the requests over several.
type kafkaConn struct {
	t     *testing.T
	conn  net.Conn
	in    *bufio.Reader
	marks int
}

func dialKafka(t *testing.T, address string) *kafkaConn {
	conn, err := net.Dial("tcp", address)
	client.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	return &kafkaConn{t: t, conn: conn, in: bufio.NewReader(conn)}
}

func (c *kafkaConn) send(steps ...kafkaStep) error {
	var all []byte
	for _, s := range steps {
		all = append(all, kmsg.NewRequestFormatter(kmsg.FormatterClientID("order")).AppendRequest(nil, s.request, 0)...)
	}
	_, err := c.conn.Write(all)
	return err
}

func (c *kafkaConn) receive(s kafkaStep) string {
	if s.outcome == nil {
		return "no answer"
	}
	client.Must(c.t, c.conn.SetReadDeadline(time.Now().Add(kafkaTimeoutMillis*time.Millisecond)))
	var size uint32
	client.Must(c.t, binary.Read(c.in, binary.BigEndian, &size))
	frame := make([]byte, size)
	_, err := io.ReadFull(c.in, frame)
	client.Must(c.t, err)
	response, header := s.request.ResponseKind(), 4
	if response.IsFlexible() {
		header++
	}
	client.Must(c.t, response.ReadFrom(frame[header:]))
	return s.outcome(response)
}

func (c *kafkaConn) ask(s kafkaStep) string {
	client.Must(c.t, c.send(s))
	return c.receive(s)
}

// playWaiting waits for each answer, and calls afterChange behind each request to the controller.
// It asks for an answer where a producer wants none, so that there is something to wait for.
func (c *kafkaConn) playWaiting(steps []kafkaStep, afterChange func()) (outcomes []string) {
	for _, s := range steps {
		if s.outcome == nil {
			c.ask(kafkaNames(s.request.(*kmsg.ProduceRequest).Topics[0].Topic).produce(-1))
			outcomes = append(outcomes, c.receive(s))
			continue
		}
		outcomes = append(outcomes, c.ask(s))
		switch kmsg.Key(s.request.Key()) {
		case kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.CreatePartitions, kmsg.IncrementalAlterConfigs, kmsg.AlterClientQuotas:
			afterChange()
		}
	}
	return outcomes
}

// playPipelined sends all requests in one write.
func (c *kafkaConn) playPipelined(steps []kafkaStep) (outcomes []string) {
	sent := make(chan error, 1)
	go func() { sent <- c.send(steps...) }()
	for _, s := range steps {
		outcomes = append(outcomes, c.receive(s))
	}
	client.Must(c.t, <-sent)
	return outcomes
}

// await repeats a request until it has the outcome.
func (c *kafkaConn) await(s kafkaStep, outcome string) {
	client.Await(c.t, s.name, func() error { return client.ExpectText(c.ask(s), outcome) })
}

const kafkaMarker = kafkaNames("marker")

// awaitCoordinators has Kafka create and load the topics of its coordinators.
func (c *kafkaConn) awaitCoordinators() {
	c.ask(kafkaMarker.create())
	for kind := range int8(2) {
		c.await(kafkaStepOf("find a coordinator", 2, &kmsg.FindCoordinatorRequest{CoordinatorKey: string(kafkaMarker), CoordinatorType: kind},
			func(r *kmsg.FindCoordinatorResponse) []any { return []any{r.ErrorCode} }), "[0]")
	}
	c.await(kafkaMarker.commit(0), "[0]")
	c.await(kafkaMarker.initProducer(), "[0 ")
}

// awaitMetadata returns when Kafka has applied all changes so far. It applies them one after the
// other, but shows a change before it has finished it, so it must show two further ones.
func (c *kafkaConn) awaitMetadata() {
	for range 2 {
		c.marks++
		c.ask(kafkaMarker.setRetention(c.marks))
		c.await(kafkaMarker.retention(), fmt.Sprintf("[0 %d]", int64(c.marks)*kafkaDay))
	}
}
