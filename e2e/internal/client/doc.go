// Package client does for end-to-end tests what an application does: it connects, publishes and
// consumes by AMQP, Kafka, MQTT and STOMP. Package admin acts as the operator, and package harness
// runs the brokers.
//
// A function that returns no error fails the test instead. A function belongs here only if the
// tests of several packages need it. Those packages give Must, Await and Patience short names,
// because nearly every test uses them.
package client
