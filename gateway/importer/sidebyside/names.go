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
	// twinPrefix is the name prefix of a twin, a queue that represents a private queue of the other
	// broker.
	twinPrefix = "polylog.for."
	// inletPrefix is the name prefix of an inlet, an exchange at the source that leads to one queue.
	// The name of the exchange that it stands for follows inletSeparator.
	inletPrefix, inletSeparator = "polylog.to.", "~"
	// relayPrefix is the name prefix of a relay, a queue at the source that collects a topic's
	// messages. Older importers ignore such a queue, because its name starts with inletPrefix.
	relayPrefix = importapi.RelayPrefix
	// inletKey is the BCC key that routes a message through an inlet. It has many words, because dead
	// letters keep it, and it must match no binding of their exchange.
	inletKey = "polylog.to.the.queue.of.this.inlet.and.no.other"
	// exchangeHeader holds the original exchange of a message that went through an inlet.
	exchangeHeader = "x-polylog-exchange"

	nameMax = 255
)

// IsOwn reports whether a queue or exchange belongs to the importer.
func IsOwn(name string) bool {
	return name == lockName || name == markName || strings.HasPrefix(name, twinPrefix) || strings.HasPrefix(name, inletPrefix)
}

// A twin's name has no slash, which the address of a direct reply can have. Spring would read such
// a reply-to as an exchange and a key.
var (
	escapeSlash   = strings.NewReplacer("%", "%25", "/", "%2F")
	unescapeSlash = strings.NewReplacer("%25", "%", "%2F", "/")
)

// twinName returns the name of a queue's twin. The result may be longer than nameMax.
func twinName(original string) string { return twinPrefix + escapeSlash.Replace(original) }

func originalOf(name string) (original string, isTwin bool) {
	escaped, isTwin := strings.CutPrefix(name, twinPrefix)
	return unescapeSlash.Replace(escaped), isTwin
}

func topicOfRelay(name string) (topic string, isRelay bool) {
	topic, isRelay = strings.CutPrefix(name, relayPrefix)
	return topic, isRelay && topic != ""
}

// inletName returns the name of the inlet that stands for an exchange. For "", it returns the
// fanout exchange behind all of the queue's inlets, which is also used for an exchange whose name
// is too long.
func inletName(queue, exchange string) string {
	if exchange != "" {
		exchange = inletSeparator + exchange
	}
	name := queue
	if len(inletPrefix)+len(queue)+len(exchange) > nameMax || strings.Contains(queue, inletSeparator) {
		sum := sha256.Sum256([]byte(queue))
		name = hex.EncodeToString(sum[:])
	}
	if name = inletPrefix + name + exchange; len(name) > nameMax {
		return inletName(queue, "")
	}
	return name
}

func exchangeOf(inlet string) (exchange string, has bool) {
	_, exchange, has = strings.Cut(inlet, inletSeparator)
	return exchange, has && strings.HasPrefix(inlet, inletPrefix)
}

// isServerNamed reports whether a broker has chosen the name for one client.
func isServerNamed(name string) bool {
	return strings.HasPrefix(name, "amq.gen-") || topic.IsReplyName(name)
}

func isOfMQTT(queue string) bool { return strings.HasPrefix(queue, "mqtt-subscription-") }
