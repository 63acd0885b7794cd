package main

import (
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// withSTOMP starts Polylog and RabbitMQ, each with the URL of STOMP in place of AMQP's address.
func withSTOMP(serve []string) (ours, theirs *contestant, err error) {
	here, err := harness.FreeAddress()
	there, failure := harness.FreeAddress()
	if err = errors.Join(err, failure); err != nil {
		return nil, nil, err
	}
	rabbitMQ := one(harness.LaunchRabbitMQ, "# plugin rabbitmq_stomp", "stomp.listeners.tcp.1 = "+there)
	if ours, theirs, err = beside(1, rabbitMQ)(slices.Concat(serve, []string{"--set", "stomp.listen=" + here})); err == nil {
		ours.amqp, theirs.amqp = []string{"stomp://" + here}, []string{"stomp://" + there}
	}
	return ours, theirs, err
}
