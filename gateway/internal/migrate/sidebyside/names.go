package sidebyside

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// These are the names of the command's own objects.
const (
	lockName = importapi.LockQueue
	// markName is an exchange at the source. A vhost that has lost it was deleted and created again.
	markName = importapi.MarkExchange
	// twinPrefix begins the name of a queue that stands for a private one of the other side.
	twinPrefix = "polylog.for."
	// inletPrefix begins the name of an exchange at the source that leads to one queue. The exchange
	// that it stands for follows inletSeparator.
	inletPrefix, inletSeparator = "polylog.to.", "~"
	// relayPrefix begins the name of a queue at the source that collects a topic's messages. Older
	// importers ignore such a queue, because it has inletPrefix.
	relayPrefix = importapi.RelayPrefix
	// inletKey leads through an inlet, as BCC. It has many words, because dead letters keep it, and it
	// must match no binding of their exchange.
	inletKey = "polylog.to.the.queue.of.this.inlet.and.no.other"
	// exchangeHeader has the exchange of a message that has gone through an inlet.
	exchangeHeader = "x-polylog-exchange"

	nameMax = 255
)

// IsOwn reports whether a queue or exchange belongs to the command.
func IsOwn(name string) bool {
	return name == lockName || name == markName || strings.HasPrefix(name, twinPrefix) || strings.HasPrefix(name, inletPrefix)
}

// A twin's name has no slash, which the address of a direct reply can have. Spring would read such
// a reply-to as an exchange and a key.
var (
	escapeSlash   = strings.NewReplacer("%", "%25", "/", "%2F")
	unescapeSlash = strings.NewReplacer("%25", "%", "%2F", "/")
)

// twinName may be longer than nameMax.
func twinName(original string) string { return twinPrefix + escapeSlash.Replace(original) }

func originalOf(name string) (original string, isTwin bool) {
	escaped, isTwin := strings.CutPrefix(name, twinPrefix)
	return unescapeSlash.Replace(escaped), isTwin
}

func topicOfRelay(name string) (topic string, isRelay bool) {
	topic, isRelay = strings.CutPrefix(name, relayPrefix)
	return topic, isRelay && topic != ""
}

// inletName names the inlet that stands for an exchange, or for "" the fanout behind all inlets of
// the queue. That also serves an exchange whose name is too long.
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

// exchangeOf returns the exchange that an inlet stands for.
func exchangeOf(inlet string) (exchange string, has bool) {
	_, exchange, has = strings.Cut(inlet, inletSeparator)
	return exchange, has && strings.HasPrefix(inlet, inletPrefix)
}

// isServerNamed reports whether a broker has chosen the name for one client.
func isServerNamed(name string) bool {
	return strings.HasPrefix(name, "amq.gen-") || topic.IsReplyName(name)
}

func isOfMQTT(queue string) bool { return strings.HasPrefix(queue, "mqtt-subscription-") }
