package importapi

import (
	"crypto/sha256"
	"encoding/base64"
)

// MarkExchange exists in each vhost of the source for as long as that vhost is being migrated.
const MarkExchange = "polylog.joined"

// SourceItem returns the item of Agreed by which links recognize the source. clusterName is the
// name that the source sends in its AMQP handshake.
func SourceItem(clusterName string) string {
	sum := sha256.Sum256([]byte(clusterName))
	return "@" + base64.RawURLEncoding.EncodeToString(sum[:12])
}

// LinkPeer describes a link between a local vhost and the vhost of that name at another broker.
type LinkPeer struct {
	Cluster string `json:"cluster"` // from the other broker's AMQP handshake
	Vhost   string `json:"vhost"`
	// Queue is the target queue or topic. It is empty if the target is an exchange, or has the name
	// of the source queue.
	Queue string `json:"queue,omitempty"`
}

// MayDuplicate reports whether the link can duplicate or loop messages once an importer joins the
// two vhosts. It cannot if it fills a queue that no binding feeds.
func (p *LinkPeer) MayDuplicate(isBound func(queue string) bool) bool {
	return p.Queue == "" || isBound(p.Queue)
}
