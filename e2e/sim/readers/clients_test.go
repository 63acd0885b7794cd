package readers

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// quiet is the time without a message after which a client has read all that it can get.
const quiet = 5 * time.Second

// connection is a running client that reads the queues of one policy.
type connection struct {
	poll   func() []string // returns the bodies of the messages that arrive
	commit func() error    // nil if polling acknowledges the messages
	rewind func() bool     // seeks back, and reports whether it had a position; may be nil
	close  func()
}

// kind is a type of client.
type kind struct {
	name    string
	connect func(t *testing.T, b *harness.Broker, policy, name string) connection
	// isReaderAtCommit says that the broker knows the client only by its committed offsets.
	isReaderAtCommit bool
	// keepsNames says that the client stays the reader of a queue that is declared again.
	keepsNames bool
}

var kinds = []kind{
	{name: "classic", connect: member(), keepsNames: true},
	{name: "managed", connect: member(kgo.ServerSideBalancer()), keepsNames: true},
	{name: "pattern", connect: patternMember, keepsNames: true},
	{name: "transactional", connect: transactional, keepsNames: true},
	{name: "assigned", connect: assigned, isReaderAtCommit: true},
	{name: "share", connect: shareMember},
	{name: "mqtt", connect: mqttSession},
}

func queuesOf(policy string) []string { return []string{policy + "-0", policy + "-1"} }

// kafkaReader remembers the last record that it has polled in each topic.
type kafkaReader struct {
	*kgo.Client
	t    *testing.T
	last map[string]*kgo.Record
}

func (k *kafkaReader) drain(poll func(context.Context) kgo.Fetches) (bodies []string) {
	for {
		ctx, cancel := context.WithTimeout(k.t.Context(), quiet)
		fetches := poll(ctx)
		isQuiet := ctx.Err() != nil
		cancel()
		for _, r := range fetches.Records() {
			bodies, k.last[r.Topic] = append(bodies, string(r.Value)), r
		}
		if isQuiet {
			return bodies
		}
	}
}

func (k *kafkaReader) rewind() bool {
	offsets := map[string]map[int32]kgo.EpochOffset{}
	for topic, r := range k.last {
		offsets[topic] = map[int32]kgo.EpochOffset{0: {Epoch: -1, Offset: max(r.Offset-2, 0)}}
	}
	k.SetOffsets(offsets)
	return len(offsets) > 0
}

func kafkaConnection(t *testing.T, c *kgo.Client) (*kafkaReader, connection) {
	k := &kafkaReader{c, t, map[string]*kgo.Record{}}
	return k, connection{
		poll:   func() []string { return k.drain(c.PollFetches) },
		commit: func() error { return c.CommitUncommittedOffsets(t.Context()) },
		rewind: k.rewind, close: c.Close,
	}
}

func member(opts ...kgo.Opt) func(*testing.T, *harness.Broker, string, string) connection {
	return func(t *testing.T, b *harness.Broker, policy, name string) connection {
		own := []kgo.Opt{kgo.ConsumerGroup(name), kgo.DisableAutoCommit(), kgo.ConsumeTopics(queuesOf(policy)...)}
		_, c := kafkaConnection(t, client.ClusterKafka(t, b, append(own, opts...)...))
		return c
	}
}

func patternMember(t *testing.T, b *harness.Broker, policy, name string) connection {
	_, c := kafkaConnection(t, client.ClusterKafka(t, b,
		kgo.ConsumerGroup(name), kgo.DisableAutoCommit(), kgo.ConsumeRegex(), kgo.ConsumeTopics("^"+policy+"-.*")))
	return c
}

// transactional aborts its transaction when it stops without a commit.
func transactional(t *testing.T, b *harness.Broker, policy, name string) connection {
	s, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(b.Kafka), kgo.TransactionalID(name), kgo.ConsumerGroup(name),
		kgo.ConsumeTopics(queuesOf(policy)...), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(time.Second))
	client.Must(t, err)
	t.Cleanup(s.Close)
	k, c := kafkaConnection(t, s.Client())
	client.Must(t, s.Begin())
	c.poll, c.rewind = func() []string { return k.drain(s.PollFetches) }, nil
	c.commit = func() error {
		isCommitted, err := s.End(t.Context(), kgo.TryCommit)
		if err == nil && !isCommitted {
			err = errors.New("the transaction was aborted")
		}
		return errors.Join(err, s.Begin())
	}
	c.close = func() {
		_, err := s.End(t.Context(), kgo.TryAbort)
		client.Must(t, err)
		s.Close()
	}
	return c
}

// assigned commits offsets without joining a group, as Flink does.
func assigned(t *testing.T, b *harness.Broker, policy, name string) connection {
	adminClient := client.ClusterKafka(t, b)
	groups := kadm.NewClient(adminClient)
	committed, _ := groups.FetchOffsets(t.Context(), name) // it fails until the group exists
	starts := map[string]map[int32]kgo.Offset{}
	for _, queue := range queuesOf(policy) {
		starts[queue] = map[int32]kgo.Offset{0: kgo.NewOffset().AtStart()}
		if o, ok := committed.Lookup(queue, 0); ok && o.At >= 0 {
			starts[queue][0] = kgo.NewOffset().At(o.At)
		}
	}
	k, c := kafkaConnection(t, client.ClusterKafka(t, b, kgo.ConsumePartitions(starts)))
	c.commit = func() error {
		var offsets kadm.Offsets
		for topic, r := range k.last {
			offsets.AddOffset(topic, 0, r.Offset+1, -1)
		}
		if len(offsets) == 0 {
			return nil
		}
		return groups.CommitAllOffsets(t.Context(), name, offsets)
	}
	c.close = func() {
		k.Close()
		adminClient.Close()
	}
	return c
}

func shareMember(t *testing.T, b *harness.Broker, policy, name string) connection {
	adminClient := client.ClusterKafka(t, b)
	defer adminClient.Close()
	client.Must(t, client.BeginAtEarliest(t.Context(), adminClient, name))
	k, c := kafkaConnection(t, client.ClusterKafka(t, b, kgo.ShareGroup(name), kgo.ConsumeTopics(queuesOf(policy)...)))
	return connection{close: c.close, poll: func() []string {
		bodies := c.poll()
		k.MarkAcks(kgo.AckAccept)
		client.Must(t, k.FlushAcks(t.Context()))
		return bodies
	}}
}

func mqttSession(t *testing.T, b *harness.Broker, policy, name string) connection {
	c := client.ConnectPaho(t, b, &paho.Connect{
		ClientID: strings.ReplaceAll(name, "-", ""), Properties: &paho.ConnectProperties{SessionExpiryInterval: new(uint32(1 << 20))},
	})
	for _, queue := range queuesOf(policy) {
		_, err := c.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: queue + "/#", QoS: 1}}})
		client.Must(t, err)
	}
	return connection{
		close: func() { client.Must(t, c.Disconnect(&paho.Disconnect{})) },
		poll: func() (bodies []string) {
			for {
				select {
				case m := <-c.Messages:
					bodies = append(bodies, string(m.Payload))
				case <-time.After(quiet):
					return bodies
				}
			}
		},
	}
}
