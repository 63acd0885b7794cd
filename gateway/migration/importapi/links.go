package importapi

import (
	"crypto/sha256"
	"encoding/base64"
	"strings"
)

// MarkExchange exists in each vhost of the source for as long as that vhost is being migrated.
const MarkExchange = "polylog.joined"

const sourcePrefix = "@"

// SourceItem returns the item of Agreed by which links recognize the source. clusterName is a
// value of LinkPeer.Cluster.
func SourceItem(clusterName string) string {
	sum := sha256.Sum256([]byte(clusterName))
	return sourcePrefix + base64.RawURLEncoding.EncodeToString(sum[:12])
}

func IsSourceItem(item string) bool { return strings.HasPrefix(item, sourcePrefix) }

// MQTTEndpoint identifies the remote of a bridge, because MQTT has no cluster name.
func MQTTEndpoint(address, vhost string) string {
	return "mqtt://" + strings.ToLower(address) + "/" + vhost
}

// LinkPeer describes a link between a local vhost and the vhost of that name at another broker.
type LinkPeer struct {
	Cluster string `json:"cluster"` // from the other broker's AMQP handshake, or an MQTTEndpoint
	Vhost   string `json:"vhost"`
	// Queue is the target queue or topic. It is empty if the target is an exchange, or has the name
	// of the source queue.
	Queue string `json:"queue,omitempty"`
	// SameQueue is the name that the source queue and the target queue share, if they do.
	SameQueue string `json:"same_queue,omitempty"`
	// ClientID is set only for an MQTT bridge, whose remote vhost is unknown.
	ClientID string `json:"client_id,omitempty"`
	// IsBlocked means that the link waits because its remote is the source of a migration.
	IsBlocked bool `json:"blocked,omitempty"`
}

func (p *LinkPeer) IsBridge() bool { return p.ClientID != "" }

// MayDuplicate reports whether the link can duplicate or loop messages once an importer joins the
// two vhosts. It cannot if it fills a queue that no binding feeds.
func (p *LinkPeer) MayDuplicate(isBound func(queue string) bool) bool {
	return p.Queue == "" || isBound(p.Queue)
}
