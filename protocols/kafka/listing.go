package kafka

import (
	"fmt"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// register adds a client to the list that operators see, at its first login. It fails if a
// connection limit is reached.
func (c *connection) register(p *access.Principal) error {
	l := &c.shown
	l.Protocol, l.User, l.Vhost, l.Conn = "Kafka", p.Name(), p.Vhost(), c.net
	l.Aliases = p.Aliases
	l.Close = func(reason string) { c.fail(fmt.Errorf("closed by an operator: %q", reason)) }
	err := c.server.opts.Clients.Add(l)
	if err != nil {
		c.server.complain("kafka: refused the connection of %s: %v", c.remote, err)
	}
	return err
}

func (c *connection) setClientID(id string) {
	if id != c.clientID {
		about := c.shown.About()
		c.clientID, about.Name = id, id
		c.shown.SetAbout(about)
	}
}

// setSoftware records the client's software from ApiVersions (KIP-511).
func (c *connection) setSoftware(name, version string) {
	about := c.shown.About()
	about.Product, about.Version = name, version
	c.shown.SetAbout(about)
}
