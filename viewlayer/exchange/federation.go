package exchange

import (
	"bytes"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

// A RabbitMQ that federates an exchange from this broker binds an exchange of type
// FederationUpstream to it. That type is a fanout that drops messages which have reached their hop
// limit, or have already been at the downstream broker.

// headerReceivedFrom is an array with one table for each federation link that a message has passed.
const headerReceivedFrom = "x-received-from"

// federationLink describes the downstream broker, as given in the exchange's arguments.
type federationLink struct {
	maxHops        int64
	cluster, vhost []byte
}

func parseFederationLink(arguments message.Table) *federationLink {
	l := &federationLink{maxHops: 1, cluster: textOf(arguments, "x-downstream-name"), vhost: textOf(arguments, "x-downstream-vhost")}
	v, _ := arguments.Get("x-max-hops")
	if n, ok := v.Int(); ok {
		l.maxHops = n
	}
	return l
}

// forwards reports whether a message with these headers may pass the link.
func (l *federationLink) forwards(headers message.Table) bool {
	v, _ := headers.Get(headerReceivedFrom)
	passed, _ := v.Array()
	for hops, it := int64(1), passed.Values(); it.Next(); hops++ {
		if hop, _ := it.Value().Table(); hops >= l.maxHops || l.isDownstream(hop) {
			return false
		}
	}
	return true
}

func (l *federationLink) isDownstream(hop message.Table) bool {
	return l.cluster != nil && bytes.Equal(textOf(hop, "cluster-name"), l.cluster) && bytes.Equal(textOf(hop, "vhost"), l.vhost)
}
