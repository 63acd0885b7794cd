package bench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/internal/tick"
)

// lagging is a broker in which one node acknowledges writes and another node is read. If the broker
// has partition leaders, the acknowledging node leads all of the topic's partitions. Kafka clients
// connect to whichever leader the metadata names, so the producers' dialer always connects to the
// acknowledging node instead.
type lagging struct {
	Kafka
	reader string
	meter  *lagMeter
}

// Name implements Broker.
func (b *lagging) Name() string { return b.Broker + ", read at " + b.reader }

// Addresses implements Broker.
func (b *lagging) Addresses() []string {
	return slices.Compact([]string{b.Broker, b.reader})
}

func (b *lagging) setup(ctx context.Context, r *round) error {
	if err := b.Check(); err != nil {
		return err
	}
	var err error
	if b.admin, err = kgo.NewClient(kgo.SeedBrokers(b.Broker)); err != nil {
		return err
	}
	if err := b.createLed(ctx, r); err != nil {
		b.admin.Close()
		return err
	}
	return nil
}

// createLed creates the topic with replicas on all nodes, or on as many as requested. The
// acknowledging node is the first replica of each partition.
func (b *lagging) createLed(ctx context.Context, r *round) error {
	resp, err := metadataOf(ctx, b.admin.SeedBrokers()[0])
	if err != nil {
		return err
	}
	leader, others := int32(-1), []int32{}
	for _, n := range resp.Brokers {
		if leader < 0 && isSameAddress(net.JoinHostPort(n.Host, strconv.Itoa(int(n.Port))), b.Broker) {
			leader = n.NodeID
		} else {
			others = append(others, n.NodeID)
		}
	}
	if leader < 0 {
		return fmt.Errorf("%s is not an advertised broker address; use the address that the broker advertises", b.Broker)
	}
	nodes := append([]int32{leader}, others...)
	if b.Replicas > 0 {
		nodes = nodes[:min(b.Replicas, len(nodes))]
	}
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = b.topic(r), -1, -1
	for p := range r.load.Queues {
		a := kmsg.NewCreateTopicsRequestTopicReplicaAssignment()
		a.Partition, a.Replicas = int32(p), nodes
		t.ReplicaAssignment = append(t.ReplicaAssignment, a)
	}
	return b.create(ctx, r, t)
}

// metadataOf requests the metadata of the brokers and of some topics from a node.
func metadataOf(ctx context.Context, node *kgo.Broker, topics ...string) (*kmsg.MetadataResponse, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{} // an empty list requests no topics, whereas nil requests all
	for _, name := range topics {
		t := kmsg.NewMetadataRequestTopic()
		t.Topic = kmsg.StringPtr(name)
		req.Topics = append(req.Topics, t)
	}
	resp, err := node.Request(ctx, req)
	if err != nil {
		return nil, err
	}
	return resp.(*kmsg.MetadataResponse), nil
}

// isSameAddress reports whether two host:port addresses refer to the same endpoint, possibly under
// different names.
func isSameAddress(a, b string) bool {
	x, err := net.ResolveTCPAddr("tcp", a)
	if err != nil {
		return false
	}
	y, err := net.ResolveTCPAddr("tcp", b)
	return err == nil && x.Port == y.Port && x.IP.Equal(y.IP)
}

func (b *lagging) producer(_ context.Context, r *round, index int) (client, error) {
	var d net.Dialer
	p, err := b.newProducer(r, index, kgo.Dialer(func(ctx context.Context, network, _ string) (net.Conn, error) {
		return d.DialContext(ctx, network, b.Broker)
	}))
	if err != nil {
		return nil, err
	}
	p.confirmed = func(n uint64, now time.Duration) { b.meter.confirmed(index, n, now) }
	return p, nil
}

// lagReader fetches from one node, even if it is not the leader. It uses a raw connection, because
// a Kafka consumer would go to the leader.
type lagReader struct {
	r       *round
	meter   *lagMeter
	client  *kgo.Client
	node    *kgo.Broker
	topic   string
	id      [16]byte // topic id
	offsets []int64  // next offset of each partition

	ended, done chan struct{} // finish closes ended; done is closed when run returns
}

func (b *lagging) consumer(_ context.Context, r *round, _ int) (client, error) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.reader))
	if err != nil {
		return nil, err
	}
	return &lagReader{
		r: r, meter: b.meter, client: cl, node: cl.SeedBrokers()[0], topic: b.topic(r), offsets: make([]int64, r.load.Queues), ended: make(chan struct{}), done: make(chan struct{}),
	}, nil
}

// lookAgain is the delay before a request is repeated that a node could not answer yet.
const lookAgain = 5 * time.Millisecond

// ready waits until the node knows the topic, which another node has created.
func (c *lagReader) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, max(c.r.load.Patience, time.Second))
	defer cancel()
	for {
		resp, err := metadataOf(ctx, c.node, c.topic)
		if err != nil {
			return err
		}
		for _, t := range resp.Topics {
			err = errors.Join(err, kerr.ErrorForCode(t.ErrorCode))
			for _, p := range t.Partitions {
				err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
			}
			if err == nil && len(t.Partitions) == len(c.offsets) {
				c.id = t.TopicID
				return nil
			}
		}
		if tick.Sleep(ctx, lookAgain) != nil {
			return fmt.Errorf("the node does not know the topic %s: %w", c.topic, err)
		}
	}
}

func (c *lagReader) run(ctx context.Context) error {
	defer close(c.done)
	ctx, cancel := until(ctx, c.ended)
	defer cancel()
	var latency Histogram
	defer func() { c.r.measured(&c.r.arrive, &latency) }()
	for {
		resp, err := c.fetch(ctx)
		now := c.r.now()
		if ctx.Err() != nil {
			return nil
		}
		if err == nil {
			err = c.take(resp, now, &latency)
		}
		switch {
		case kerr.IsRetriable(err): // the node has only just learned of the topic
			if tick.Sleep(ctx, lookAgain) != nil {
				return nil
			}
		case err != nil:
			return fmt.Errorf("fetching: %w", err)
		}
	}
}

// fetch requests the next records of all partitions, and waits for the response.
func (c *lagReader) fetch(ctx context.Context) (*kmsg.FetchResponse, error) {
	const longest, mostBytes, mostOfPartition = 500 * time.Millisecond, 50 << 20, 1 << 20
	req := kmsg.NewPtrFetchRequest()
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes = int32(longest.Milliseconds()), 1, mostBytes
	t := kmsg.NewFetchRequestTopic()
	t.Topic, t.TopicID = c.topic, c.id
	for i, offset := range c.offsets {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = int32(i), offset, mostOfPartition
		t.Partitions = append(t.Partitions, p)
	}
	req.Topics = append(req.Topics, t)
	resp, err := c.node.Request(ctx, req)
	if err != nil {
		return nil, err
	}
	f := resp.(*kmsg.FetchResponse)
	return f, kerr.ErrorForCode(f.ErrorCode)
}

// take counts the records of a response that arrived at the time now.
func (c *lagReader) take(resp *kmsg.FetchResponse, now time.Duration, latency *Histogram) error {
	n := 0
	var failed error
	for i := range resp.Topics {
		for j := range resp.Topics[i].Partitions {
			rp := &resp.Topics[i].Partitions[j]
			if rp.Partition < 0 || int(rp.Partition) >= len(c.offsets) {
				return fmt.Errorf("the node sent partition %d, which was not asked for", rp.Partition)
			}
			at := &c.offsets[rp.Partition]
			got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: *at, Topic: c.topic, Partition: rp.Partition}, rp, kgo.DefaultDecompressor(), nil)
			*at = next
			for _, rec := range got.Records {
				n++
				if s, fresh := c.r.arrived(rec.Value, false, now, latency); fresh {
					c.meter.arrived(int(s.producer), s.number, now)
				}
			}
			if got.Err != nil {
				failed = got.Err
			}
		}
	}
	if n > 0 {
		c.r.received(n, now)
	}
	return failed
}

func (c *lagReader) finish(context.Context) error {
	close(c.ended)
	<-c.done
	return nil
}

func (c *lagReader) close() { c.client.Close() }
