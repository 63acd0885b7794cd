package cli

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/management/bindingkey"
	"github.com/polylog-broker/polylog/internal/printable"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
)

// A link from an exchange binds its own queue at the source, which can affect the publishers there.

const (
	// bufferExpiry outlasts a restart or an upgrade, but still removes the queue of a forgotten trial
	// on the same day.
	bufferExpiry = time.Hour
	// bufferBytesPerMessage is used to also limit the number of messages, because a size limit counts
	// only bodies, which can be empty.
	bufferBytesPerMessage = 100
	bufferMin             = 1 << 10
	// bufferDeliveryLimit is huge, because RabbitMQ 3 and 4 share no value for no limit.
	bufferDeliveryLimit = 1_000_000_000
	// discardExchange is never declared, so the source discards dead letters for it. Its prefix is
	// that of the link's queue, on which the link's user has permissions.
	discardExchange = "shovel.discard"
)

// readBuffer adds -buffer to a shovel whose source is already set. The default is a classic queue,
// because only that type lets the overflow argument take precedence over a policy.
func readBuffer(value map[string]any, text string, isReplicated bool) error {
	if text == "" {
		return nil
	}
	size, err := config.ParseSize(text)
	switch {
	case err != nil:
		return fmt.Errorf("-buffer: %w", err)
	case size < bufferMin:
		return fmt.Errorf("-buffer must be at least %s", config.FormatSize(bufferMin))
	case value["src-exchange"] == nil:
		return errors.New("-buffer needs -from exchange:NAME, because only such a link has its own queue")
	}
	arguments := map[string]any{
		"x-queue-type": "classic", "x-overflow": "drop-head", "x-expires": bufferExpiry.Milliseconds(),
		"x-max-length-bytes": size, "x-max-length": size / bufferBytesPerMessage,
		"x-dead-letter-exchange": discardExchange, "x-undelivered": "drop",
	}
	if isReplicated {
		arguments["x-queue-type"], arguments["x-delivery-limit"] = "quorum", bufferDeliveryLimit
	}
	value["src-queue-args"] = arguments
	return nil
}

// warnOfSourceExchange describes the effects of a shovel that has just been added.
func (r *apiRequest) warnOfSourceExchange(value map[string]any) {
	name, isExchange := value["src-exchange"].(string)
	if !isExchange {
		return
	}
	warn := func(text string) { fmt.Fprintln(r.Stderr, "warning:", printable.Line(text)) }
	u, err := url.Parse(fmt.Sprint(value["src-uri"]))
	isRemote := err != nil || u.Host != ""
	if isRemote {
		if value["src-queue-args"] == nil {
			warn("the link's queue at the source grows without limit while the link is stopped, and a length policy can then " +
				"make the source nack its publishers; to drop the oldest messages instead, recreate the link with -buffer SIZE")
		}
		if arguments, _ := value["src-queue-args"].(map[string]any); arguments["x-queue-type"] == "quorum" {
			warn("a RabbitMQ policy with overflow=reject-publish overrides a quorum queue's arguments, so a full buffer would nack publishers; " +
				"exempt the queues shovel.* from such policies")
		} else {
			warn("on a RabbitMQ cluster, the link's queue is on one node, and while that node is down, RabbitMQ drops the queue's messages " +
				"or nacks their publishers; with three or more nodes, use -buffer SIZE -replicated")
		}
		warn("messages that match the link's binding count as routed, so the source no longer returns them or sends them to an alternate exchange")
		// AMQP does not reveal a remote exchange's type, but the target has the same predeclared ones.
		u, err = url.Parse(fmt.Sprint(value["dest-uri"]))
	}
	var source struct{ Type exchange.Type }
	if err == nil && (!isRemote || exchange.IsPredeclared(name)) {
		if answer, err := r.send(http.MethodGet, apiPath("exchanges", cmp.Or(strings.TrimPrefix(u.Path, "/"), "/"), name), nil); err == nil {
			_ = decode(answer, &source) // after an error, the type stays unknown
		}
	}
	if text := bindingkey.Warning(name, source.Type, fmt.Sprint(value["src-exchange-key"]), "name a routing key with -from exchange:NAME/KEY"); text != "" {
		warn(text)
	}
}
