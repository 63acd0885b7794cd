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

// prepareRabbitAMQP creates the user and the vhost that the suite's own broker imports.
func prepareRabbitAMQP(ctx context.Context, module, _ string) (run string, env []string, end func() error, err error) {
	return module, nil, nothing, putAll(ctx, [][2]string{
		{"users/user_1", `{"password":"user_1","tags":"administrator"}`}, {"vhosts/vhost_user_1", `{}`},
		{"permissions/vhost_user_1/user_1", allRights}, {"permissions/vhost_user_1/guest", allRights},
	})
}

// withSetupSpecs adds the specs that fail on any broker that is not set up like the suite's own.
func withSetupSpecs(known map[string]string) map[string]string {
	for _, name := range []string{
		"OAuth2 Connection should success", "OAuth2 Connection should disconnect after the timeout",
		"OAuth2 Connection should be alive after token refresh", "OAuth2 Connection should use the new token to reconnect",
		"Setting OAuth2 on the Environment should work",
	} {
		known["OAuth2 Tests: "+name] = "it needs the suite's signing key"
	}
	const overTLS = "AMQP connection Test: AMQP TLS connection should succeed with in different vhosts with Anonymous and External.: " +
		"TLS connection should success in different vhosts : "
	for _, vhost := range []string{"default", "non-default"} {
		for _, mechanism := range []string{"External", "Anonymous"} {
			known[overTLS+vhost+" virtual host + "+mechanism] = "it needs a listener with the suite's certificates"
		}
	}
	known["AMQP Queue test : AMQP Queue Declare With Parameters and Get/Delete should succeed"] = `it wants "rabbit" in the node's name`
	return known
}

var rabbitAMQPKnown = withSetupSpecs(map[string]string{})

var rabbitAMQPKnownOfPeer = withSetupSpecs(map[string]string{
	"AMQP publisher : NewPublisher should fail to a not existing exchange": "it gets no error from RabbitMQ 4.2",
})
