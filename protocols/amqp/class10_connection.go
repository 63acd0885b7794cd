package amqp

import (
	"errors"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// general handles a method on channel 0.
func (c *connection) general(id wire.MethodID, args []byte) error {
	switch id {
	case wire.ConnectionCloseID:
		var m wire.ConnectionClose
		if err := m.Decode(args); err != nil {
			return err
		}
		if m.ReplyCode != uint16(wire.Success) && m.ReplyCode != 0 {
			c.s.o.log.Infof("connection %s: closed by the client: %d %s", c.Name, m.ReplyCode, m.ReplyText)
		}
		for _, ch := range c.channels { // close-ok must not hide that an earlier method has failed
			if err := ch.resume(); err != nil {
				return err
			}
			if err := ch.finishBackground(); err != nil {
				return err
			}
		}
		return errClosed
	case wire.ConnectionUpdateSecretID:
		var m wire.ConnectionUpdateSecret
		if err := m.Decode(args); err != nil {
			return err
		}
		if err := c.renew(string(m.NewSecret)); err != nil {
			c.s.counts.loginsRefused.Add(1)
			if errors.Is(err, access.ErrUndecided) {
				return raise(wire.InternalError, "%v; try again", err)
			}
			return raise(wire.NotAllowed, "the new secret was refused: %v", err)
		}
		c.write(&wire.ConnectionUpdateSecretOk{})
		return c.out.Await()
	}
	switch {
	case wire.New(id) == nil:
		return raise(wire.NotImplemented, "unknown %v", id)
	case id.Class() != wire.ClassConnection:
		return raise(wire.CommandInvalid, "%v is not allowed on channel 0", id)
	}
	return raise(wire.CommandInvalid, "%v is not expected from a client in an open connection", id)
}
