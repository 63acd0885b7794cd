package mqtt

import (
	"strings"

	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// protocolNames are RabbitMQ's names for the versions over WebSocket. Those over TCP lack "Web ".
var protocolNames = map[wire.Version]string{wire.V31: "Web MQTT 3-1", wire.V311: "Web MQTT 3-1-1", wire.V5: "Web MQTT 5-0"}

// register adds an authenticated client to the list that operators see. It fails if a connection
// limit is reached.
func (c *connection) register(p *access.Principal) error {
	l := &c.listed
	l.Protocol, l.User, l.Vhost, l.Conn = protocolNames[c.decoder.Version], p.Name(), p.Vhost(), c.conn
	if _, isWeb := c.conn.(interface{ IsWebSocket() bool }); !isWeb {
		l.Protocol = strings.TrimPrefix(l.Protocol, "Web ")
	}
	l.Aliases = p.Aliases
	l.Close = func(reason string) { c.Disconnect(wire.Errorf(wire.AdministrativeAction, "%s", reason)) }
	l.SetAbout(stream.About{Name: c.client, Heartbeat: c.patience * 2 / 3})
	if err := c.server.opts.Clients.Add(l); err != nil {
		return wire.Errorf(wire.QuotaExceeded, "%v", err)
	}
	return nil
}

func (c *connection) countRead(n int) {
	c.arrived = timing.Now()
	c.server.bytesRead.Add(int64(n))
	c.listed.BytesRead.Add(int64(n))
}
