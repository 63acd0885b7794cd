package probe

import (
	"context"
	"crypto/tls"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

type kafkaClient struct{ *kgo.Client }

func (b *Broker) connectKafka(ctx context.Context, queue string) (client, error) {
	seed, secure := strings.CutPrefix(b.Kafka, tlsPrefix)
	opts := []kgo.Opt{
		kgo.SeedBrokers(seed), kgo.SASL(plain.Auth{User: b.loginName(), Pass: b.Password}.AsMechanism()),
		kgo.DefaultProduceTopic(queue), kgo.ConsumeTopics(queue),
		kgo.ClientID("polylog-probe"), // the broker does not warn about its own commands
		kgo.DisableIdempotentWrite(),  // an idempotent write cannot be cancelled at the deadline
	}
	if secure {
		opts = append(opts, kgo.DialTLSConfig(&tls.Config{RootCAs: b.Trust}))
	}
	c, err := kgo.NewClient(opts...)
	if err != nil {
		return nil, err
	}
	if err := reachNodes(ctx, c); err != nil {
		c.Close()
		return nil, err
	}
	return kafkaClient{c}, nil
}

// reachNodes tries the advertised address of every node, although the queue needs only one.
func reachNodes(ctx context.Context, c *kgo.Client) error {
	metadata, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}).RequestWith(ctx, c)
	if err != nil {
		return err
	}
	for _, node := range metadata.Brokers {
		if _, err := c.Broker(int(node.NodeID)).Request(ctx, kmsg.NewPtrApiVersionsRequest()); err != nil {
			return fmt.Errorf("node %d is advertised as %s:%d: %w", node.NodeID, node.Host, node.Port, err)
		}
	}
	return nil
}

func (c kafkaClient) send(ctx context.Context, body string) error {
	return c.ProduceSync(ctx, kgo.StringRecord(body)).FirstErr()
}

func (c kafkaClient) receive(ctx context.Context) (bodies []string, err error) {
	fetches := c.PollFetches(ctx)
	fetches.EachRecord(func(r *kgo.Record) { bodies = append(bodies, string(r.Value)) })
	return bodies, fetches.Err()
}

func (c kafkaClient) close() error {
	c.Close()
	return nil
}
