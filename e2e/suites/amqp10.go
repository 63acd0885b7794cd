package main

import "context"

const (
	brokerSettlesFirst = "its sender wants the broker to settle second"
	noSigningKey       = "it needs the suite's signing key"
	noCertificates     = "it needs a listener with the suite's certificates"
)

var goAMQPKnown = map[string]string{"TestSenderExactlyOnce": brokerSettlesFirst, "TestSenderNullValue": brokerSettlesFirst}

func prepareGoAMQP(_ context.Context, module string, at target) (run string, env []string, end func() error, err error) {
	return module, []string{"AMQP_BROKER_ADDR=" + at.amqpURL()}, nothing, nil
}

// prepareRabbitAMQP creates the user and the vhost that the suite's own broker imports.
func prepareRabbitAMQP(ctx context.Context, module string, _ target) (run string, env []string, end func() error, err error) {
	return module, nil, nothing, putAll(ctx, [][2]string{
		{"users/user_1", `{"password":"user_1","tags":"administrator"}`}, {"vhosts/vhost_user_1", `{}`},
		{"permissions/vhost_user_1/user_1", allRights}, {"permissions/vhost_user_1/guest", allRights},
	})
}

// rabbitAMQPKnown returns the specs that fail on any broker not set up like the suite's own.
func rabbitAMQPKnown() map[string]string {
	known := map[string]string{}
	for _, name := range []string{
		"OAuth2 Connection should success", "OAuth2 Connection should disconnect after the timeout",
		"OAuth2 Connection should be alive after token refresh", "OAuth2 Connection should use the new token to reconnect",
		"Setting OAuth2 on the Environment should work",
	} {
		known["OAuth2 Tests: "+name] = noSigningKey
	}
	const overTLS = "AMQP connection Test: AMQP TLS connection should succeed with in different vhosts with Anonymous and External.: " +
		"TLS connection should success in different vhosts : "
	for _, vhost := range []string{"default", "non-default"} {
		for _, mechanism := range []string{"External", "Anonymous"} {
			known[overTLS+vhost+" virtual host + "+mechanism] = noCertificates
		}
	}
	known["AMQP Queue test : AMQP Queue Declare With Parameters and Get/Delete should succeed"] = `it wants "rabbit" in the node's name`
	return known
}

// The tests of asyncio can crash the client. The others fail if the first message arrives with the
// answer to the attach, and can then hang later tests. The last three do so on RabbitMQ too.
var rabbitPythonLeftOut = []string{
	"--ignore=tests/asyncio",
	"--deselect=tests/test_consumer.py::test_consumer_async_queue_with_requeue_with_invalid_annotations",
	"--deselect=tests/test_streams.py::test_stream_read_from_offset_zero",
	"--deselect=tests/test_streams.py::test_stream_read_from_offset_first",
	"--deselect=tests/test_streams.py::test_stream_read_from_offset_ten",
}

var rabbitPythonKnown = map[string]string{
	"test_streams.test_stream_reconnection": "the client calls a method that it lacks when it reconnects to a stream",

	"test_connection.test_connection_ssl": noCertificates,
	"test_publisher.test_publish_ssl":     noCertificates,

	"test_connection.test_connection_oauth":                                  noSigningKey,
	"test_connection.test_connection_oauth_with_timeout":                     noSigningKey,
	"test_connection.test_connection_oauth_refresh_token":                    noSigningKey,
	"test_connection.test_connection_oauth_refresh_token_with_disconnection": noSigningKey,
}
