package amqp10

import (
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

type consuming struct{}

type outgoing struct{}

func (l *link) attachConsumer(*wire.Attach) error {
	return raise(wire.NotImplemented, "receiving is not served")
}

func (s *session) disposition(*wire.Disposition) error { return nil }
func (s *session) windowOpened()                       {}
func (s *session) releaseDeliveries(queue.Why)         {}
func (s *session) describeConsumers(*stream.Channel)   {}
func (c *connection) drained()                         {}
func (c *connection) finishConsuming(queue.Why)        {}
