package kafka

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// isLibrdkafka reports whether the client has named librdkafka or one of its bindings as its
// software (KIP-511).
func (c *connection) isLibrdkafka() bool {
	about := c.shown.About()
	return strings.Contains(about.Product, "rdkafka") || strings.Contains(about.Version, "rdkafka") ||
		strings.HasPrefix(about.Product, "confluent-kafka")
}

// listedBrokers returns the brokers of an answer to Metadata.
//
// Since 2.10, librdkafka ends its thread for a broker that an answer leaves out. A transactional
// producer still takes that thread for its group's coordinator, and send_offsets_to_transaction
// waits for it for ever. So librdkafka's producers are also told of the brokers that are away.
//
// Nobody else is, because admin clients ask each listed broker for its groups, and kafkajs fails to
// find a coordinator if it picks a broker that is down. Only a producer's requests name topics and
// allow their creation by default.
func (c *call) listedBrokers(req *kmsg.MetadataRequest) []Broker {
	serving, recent := c.nodes.brokers, c.server.opts.RecentBrokers
	if recent == nil || len(req.Topics) == 0 || !req.AllowAutoTopicCreation || !c.conn.isLibrdkafka() {
		return serving
	}
	away := slices.DeleteFunc(recent(c.conn.net), func(b Broker) bool {
		return slices.ContainsFunc(serving, func(s Broker) bool { return s.ID == b.ID })
	})
	return slices.Concat(serving, away)
}
