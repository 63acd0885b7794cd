package kafka

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// isLibrdkafka reports whether the client has named librdkafka or one of its bindings as its
// software (KIP-511).
func (c *connection) isLibrdkafka() bool {
	about := c.shown.About()
	return strings.Contains(about.Product, "rdkafka") || strings.Contains(about.Version, "rdkafka") ||
		strings.HasPrefix(about.Product, "confluent-kafka")
}

// listedBrokers returns the brokers for a Metadata response.
//
// Since 2.10, librdkafka ends its thread for a broker that a response omits. A transactional
// producer still uses that thread for its group's coordinator, and send_offsets_to_transaction
// waits for it forever. Such producers are therefore also told about the brokers that are down.
//
// Other clients must not be told, because admin clients ask each listed broker for its groups, and
// kafkajs fails to find a coordinator if it picks a broker that is down. A producer's requests
// allow the creation of their topics by default, but so do those of librdkafka's admin client. The
// request must therefore also name a topic that transactions write to.
func (c *call) listedBrokers(req *kmsg.MetadataRequest) []Broker {
	serving, recent := c.nodes.brokers, c.server.opts.RecentBrokers
	if recent == nil || len(req.Topics) == 0 || !req.AllowAutoTopicCreation || !c.conn.isLibrdkafka() {
		return serving
	}
	away := slices.DeleteFunc(recent(c.conn.net), func(b Broker) bool {
		return slices.ContainsFunc(serving, func(s Broker) bool { return s.ID == b.ID })
	})
	if len(away) == 0 || !slices.ContainsFunc(req.Topics, c.isTransactional) {
		return serving
	}
	return slices.Concat(serving, away)
}

func (c *call) isTransactional(asked kmsg.MetadataRequestTopic) bool {
	t, err := c.namedTopic(access.Describe, text(asked.Topic), asked.TopicID, asked.TopicID != [16]byte{})
	return err == nil && c.server.opts.Transactions != nil && c.server.opts.Transactions.MayHaveWritten(t)
}
