// Package responses tests the parts of responses that frameworks depend on but no specification
// defines: the fields of RabbitMQ's management API, the phrases in error messages, and the state
// that tools such as Terraform read back.
//
// The tests of Polylog need no other broker. The tests named Peers verify the same expectations
// against a real RabbitMQ and Kafka, in `make soak PARTS=peers`.
package responses
