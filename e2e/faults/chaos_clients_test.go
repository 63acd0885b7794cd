package faults

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// chaosVisit is the longest stay of a client at a node. A call that hangs a little longer is broken
// off.
const chaosVisit = 6 * time.Second

// chaosPlan returns the pace of the clients. Each message costs a simulation processor time, so
// there they send fewer and larger ones. Segments then fill, and the order is trimmed, as often.
func chaosPlan() workPlan {
	thrift := 1
	if sim.Running() {
		thrift = 10
	}
	return workPlan{
		topic: chaosEvents, group: chaosGroup, partitions: chaosPartitions, session: 3 * time.Second,
		idle: time.Duration(thrift) * 100 * time.Millisecond,
		gap:  func(r *rand.Rand) time.Duration { return time.Duration(r.IntN(60*thrift)) * time.Millisecond },
		size: func(r *rand.Rand) int {
			if r.IntN(30) < thrift { // large enough to travel beside the order
				return 32<<10 + r.IntN(64<<10)
			}
			return r.IntN(1000 * thrift)
		},
	}
}

// visits runs f with connections to one node after another until ctx ends. A node that does not
// answer for long is left.
func (w *chaosWorld) visits(ctx context.Context, r *rand.Rand, f func(v *visit)) {
	for ctx.Err() == nil {
		b := w.c.Nodes[r.IntN(len(w.c.Nodes))]
		var sock net.Conn
		dialled := time.Now()
		conn, err := amqp.DialConfig("amqp://guest:guest@"+b.AMQP+"/", amqp.Config{Heartbeat: 2 * time.Second, Dial: func(network, address string) (net.Conn, error) {
			c, err := amqp.DefaultDial(2*time.Second)(network, address)
			sock = c
			return c, err
		}})
		if err != nil {
			w.pause(ctx, 50*time.Millisecond)
			continue
		}
		stay, leave := context.WithTimeout(ctx, time.Duration(500+r.IntN(int(chaosVisit.Milliseconds())-500))*time.Millisecond)
		cut := time.AfterFunc(chaosVisit+4*time.Second, func() { sock.Close() }) // it is to break
		f(&visit{conn: conn, ctx: stay, node: b.Name, dialled: dialled})
		leave()
		conn.CloseDeadline(time.Now().Add(time.Second)) // it may be broken
		cut.Stop()
		sock.Close() // it is closed most often
	}
}

// newClusterClient makes a Kafka client that knows all nodes.
func newClusterClient(c *harness.Cluster, opts ...kgo.Opt) (*kgo.Client, error) {
	var seeds []string
	for _, b := range c.Nodes {
		seeds = append(seeds, b.Kafka)
	}
	again := func(int) time.Duration { return 50 * time.Millisecond }
	return kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(seeds...), kgo.RetryBackoffFn(again), kgo.MetadataMinAge(200 * time.Millisecond), kgo.MetadataMaxAge(2 * time.Second), kgo.FetchMaxWait(500 * time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.AlwaysRetryEOF(), kgo.RequestTimeoutOverhead(2 * time.Second),
		kgo.ProduceRequestTimeout(3 * time.Second),
	}, opts...)...)
}

func (w *chaosWorld) kafkaClient(opts ...kgo.Opt) (*kgo.Client, error) {
	return newClusterClient(w.c, opts...)
}

// reader reads every topic, those of the queues too, by way of one node, whoever leads what.
func (w *chaosWorld) reader(b *harness.Broker) {
	c, err := client.NewKafka(b, kgo.ConsumeTopics(append([]string{chaosEvents}, chaosQueueNames...)...), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.RequestTimeoutOverhead(2*time.Second), kgo.RetryBackoffFn(func(int) time.Duration { return 200 * time.Millisecond }))
	if err != nil {
		w.t.Error(err)
		return
	}
	defer c.Close()
	for w.read.Err() == nil {
		c.PollFetches(w.read).EachRecord(func(rec *kgo.Record) {
			w.ledger.seen(recordAt{rec.Topic, rec.Partition, rec.Offset}, valueOf(rec.Value), b.Name, false)
		})
		w.pause(w.read, 100*time.Millisecond)
	}
}

// watcher asks a node for the group's bookmarks all the while.
func (w *chaosWorld) watcher(b *harness.Broker) {
	c, err := client.NewKafka(b, kgo.RequestTimeoutOverhead(2*time.Second))
	if err != nil {
		w.t.Error(err)
		return
	}
	defer c.Close()
	for w.read.Err() == nil {
		w.bookmarks(w.read, c, b.Name, false) // a node that does not answer now does later
		w.pause(w.read, 200*time.Millisecond)
	}
}

// isCoordinator asks a node with a stranger's heartbeat, because every node answers OffsetFetch.
func isCoordinator(ctx context.Context, c *kgo.Client) (bool, error) {
	resp, err := (&kmsg.HeartbeatRequest{Group: chaosGroup, MemberID: "stranger"}).RequestWith(ctx, c.SeedBrokers()[0])
	if err != nil {
		return false, err
	}
	if err = kerr.ErrorForCode(resp.ErrorCode); err != kerr.NotCoordinator && err != kerr.UnknownMemberID {
		return false, fmt.Errorf("a stranger's heartbeat gets %v", err)
	}
	return err == kerr.UnknownMemberID, nil
}

// bookmarks asks a node for the group's bookmarks.
func (w *chaosWorld) bookmarks(ctx context.Context, c *kgo.Client, node string, last bool) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	q := kmsg.NewPtrOffsetFetchRequest()
	g := kmsg.NewOffsetFetchRequestGroup()
	g.Group, q.Group = chaosGroup, chaosGroup
	q.Groups = append(q.Groups, g)
	answer, err := c.SeedBrokers()[0].RetriableRequest(ctx, q)
	if err != nil {
		return err
	}
	resp := answer.(*kmsg.OffsetFetchResponse)
	if resp.ErrorCode != 0 || len(resp.Groups) > 0 && resp.Groups[0].ErrorCode != 0 {
		return errors.New("the node refuses OffsetFetch")
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				w.ledger.looked(node, p.Partition, p.Offset, last)
			}
		}
	}
	for _, g := range resp.Groups {
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode == 0 {
					w.ledger.looked(node, p.Partition, p.Offset, last)
				}
			}
		}
	}
	return nil
}
