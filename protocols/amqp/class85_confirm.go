package amqp

import "github.com/polylog-broker/polylog/protocols/amqp/wire"

func (ch *channel) classConfirm(id wire.MethodID, args []byte) error {
	if id != wire.ConfirmSelectID {
		return ch.unknown(id)
	}
	var m wire.ConfirmSelect
	if err := m.Decode(args); err != nil {
		return err
	}
	if ch.tx != nil {
		return raise(wire.PreconditionFailed, "cannot switch from tx to confirm mode")
	}
	ch.c.show(func() { ch.confirming = true }) // a second confirm.select changes nothing
	if m.NoWait {
		return nil
	}
	return ch.reply(&wire.ConfirmSelectOk{})
}
