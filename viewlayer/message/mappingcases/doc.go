// Package mappingcases contains the test cases for converting messages between AMQP and Kafka. The
// inputs cover every field of each protocol, and the expected outputs are spelled out.
// docs/reference/mapping.md describes the same mapping.
//
// It is a separate package so that the cases can run against both the converter and a real broker
// with real clients. Only tests import it. field.go encodes the expected bytes independently of
// package message, so that a bug there cannot mask itself.
//
// Start with FromAMQP (amqp.go) and FromKafka (kafka.go).
package mappingcases

import "github.com/polylog-broker/polylog/viewlayer/message"

// The position of every record in the cases.
const (
	Topic     = "orders"
	Partition = 3
	Offset    = 42
	Time      = 1764636300123 // 2025-12-02T00:45:00.123Z, when the record was appended or its producer says it was made
)

// AMQP is a message as an AMQP client publishes or gets it.
type AMQP struct {
	Exchange   string
	RoutingKey string
	Properties message.Properties
	Body       string
}

// Header is a header of a record. A nil Value is null.
type Header struct {
	Key   string
	Value []byte
}

// Record is a record as a Kafka client produces or fetches it. A nil Key or Value is null.
type Record struct {
	Key, Value []byte
	Headers    []Header // without the reserved one
	Time       int64    // milliseconds
}

// AMQPCase is a message that an AMQP client publishes. AMQP consumers get it unchanged.
type AMQPCase struct {
	Name    string
	In      AMQP
	Kafka   Record
	Address []Header // follow the headers of Kafka, from version 2 of the reserved header on
	OnlyRaw bool     // only raw frames can carry all its types and bytes; no client library can
}

// KafkaCase is a record that a Kafka client produces. Kafka consumers get it unchanged.
type KafkaCase struct {
	Name     string
	In       Record
	Retained bool // the topic retains settled records
	AMQP     AMQP
}
