package amqp10

import "github.com/polylog-broker/polylog/protocols/amqp10/wire"

func (l *link) attachManagement(*wire.Attach) error {
	return raise(wire.NotImplemented, "management over links is not served")
}
