// Package readers compares until-read and the default ack policy with retain. It plays random
// histories of Kafka and MQTT clients on twin queues, whose messages AMQP workers acknowledge at
// once.
//
// Within the documented times, each reader must get the same messages from both queues. If it asks
// for a deleted message after them, the broker must raise a problem.
//
//	scripts/sim.sh test -v ./e2e/sim/readers
package readers
