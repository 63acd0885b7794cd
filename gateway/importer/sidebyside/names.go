package sidebyside

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// These are the names of the importer's own objects.
const (
	lockName = importapi.LockQueue
	// markName is the name of a marker exchange at the source. A vhost that has lost it was deleted
	// and recreated.
	markName = importapi.MarkExchange
	// proxyQueuePrefix is the name prefix of a proxy queue, a queue that represents a private queue of
	// the other broker.
	proxyQueuePrefix = "polylog.for."
	// ingressPrefix is the name prefix of an ingress exchange, an exchange at the source that leads to
	// one queue. The name of the exchange that it stands for follows ingressSeparator.
	ingressPrefix, ingressSeparator = "polylog.to.", "~"
	// relayPrefix is the name prefix of a relay, a queue at the source that collects a topic's
	// messages. Older importers ignore such a queue, because its name starts with ingressPrefix.
	relayPrefix = importapi.RelayPrefix
	// ingressKey is the BCC key that routes a message through an ingress exchange. It has many words,
	// because dead letters keep it, and it must match no binding of their exchange.
	ingressKey = "polylog.to.the.queue.of.this.inlet.and.no.other"
	// exchangeHeader holds the original exchange of a message that went through an ingress exchange.
	exchangeHeader = "x-polylog-exchange"

	nameMax = 255
)

// IsOwn reports whether a queue or exchange belongs to the importer.
func IsOwn(name string) bool {
	return name == lockName || name == markName || strings.HasPrefix(name, proxyQueuePrefix) || strings.HasPrefix(name, ingressPrefix)
}

// A proxy queue's name has no slash, which the address of a direct reply can have. Spring would
// read such a reply-to as an exchange and a key.
var (
	escapeSlash   = strings.NewReplacer("%", "%25", "/", "%2F")
	unescapeSlash = strings.NewReplacer("%25", "%", "%2F", "/")
)

// proxyQueueName returns the name of a queue's proxy queue. The result may be longer than nameMax.
func proxyQueueName(original string) string { return proxyQueuePrefix + escapeSlash.Replace(original) }

func originalOf(name string) (original string, isProxyQueue bool) {
	escaped, isProxyQueue := strings.CutPrefix(name, proxyQueuePrefix)
	return unescapeSlash.Replace(escaped), isProxyQueue
}

func topicOfRelay(name string) (topic string, isRelay bool) {
	topic, isRelay = strings.CutPrefix(name, relayPrefix)
	return topic, isRelay && topic != ""
}

// ingressName returns the name of the ingress exchange that stands for an exchange. For "", it
// returns the fanout exchange behind all of the queue's ingress exchanges, which is also used for
// an exchange whose name is too long.
func ingressName(queue, exchange string) string {
	if exchange != "" {
		exchange = ingressSeparator + exchange
	}
	name := queue
	if len(ingressPrefix)+len(queue)+len(exchange) > nameMax || strings.Contains(queue, ingressSeparator) {
		sum := sha256.Sum256([]byte(queue))
		name = hex.EncodeToString(sum[:])
	}
	if name = ingressPrefix + name + exchange; len(name) > nameMax {
		return ingressName(queue, "")
	}
	return name
}

func exchangeOf(ingress string) (exchange string, has bool) {
	_, exchange, has = strings.Cut(ingress, ingressSeparator)
	return exchange, has && strings.HasPrefix(ingress, ingressPrefix)
}

// isServerNamed reports whether a broker has chosen the name for one client.
func isServerNamed(name string) bool {
	return strings.HasPrefix(name, "amq.gen-") || topic.IsReplyName(name)
}

func isOfMQTT(queue string) bool { return strings.HasPrefix(queue, "mqtt-subscription-") }
