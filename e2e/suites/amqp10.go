package main

import "context"

const (
	brokerSettlesFirst = "its sender wants the broker to settle second"
	noModeSecond       = "RabbitMQ refuses the receiver settle mode second"
)

var goAMQPKnown = map[string]string{"TestSenderExactlyOnce": brokerSettlesFirst, "TestSenderNullValue": brokerSettlesFirst}

var goAMQPKnownOfPeer = map[string]string{
	"TestIntegrationReceiverModeSecond": noModeSecond, "TestSenderExactlyOnce": noModeSecond,
	"TestDrainingLink": noModeSecond, "TestSenderNullValue": noModeSecond,
}

func prepareGoAMQP(_ context.Context, module, address string) (run string, env []string, end func() error, err error) {
	return module, []string{"AMQP_BROKER_ADDR=amqp://guest:guest@" + address}, nothing, nil
}
