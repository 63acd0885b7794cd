package exchange

import (
	"bytes"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

// A RabbitMQ that federates an exchange from this broker binds an exchange of the type
// FederationUpstream to it. That type is a fanout which holds back messages that have travelled far
// enough, or that have been at the downstream broker already.

// headerReceivedFrom is an array with one table for each federation link that a message has passed.
const headerReceivedFrom = "x-received-from"

// federationLink is what the downstream broker says of itself in the exchange's arguments.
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
