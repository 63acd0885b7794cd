// Package groups tests consumer groups of seven Kafka clients on a queue from which AMQP takes.
//
// `make test` runs the three Go clients. `make conformance` installs the other four and adds them
// with the flag -all-clients.
package groups
