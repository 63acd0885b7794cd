// Package message converts the messages of AMQP and MQTT to records of the log, and records to such
// messages. docs/reference/mapping.md describes the conversion, and package mappingcases holds its
// test cases.
//
// It promises:
//
//   - A message that enters and leaves by AMQP keeps its exchange, its routing key and its property
//     list, byte for byte: field types, order, repeated names and nested tables.
//   - A client of another protocol finds the properties under the names that it knows, as text or
//     JSON. With Converter.TextHeaders, every header that the broker adds is valid UTF-8.
//   - No record makes a delivery fail. A reserved header that does not fit its record counts as an
//     ordinary header.
//   - Publishing and delivering a message with usual headers allocates nothing.
//
// It does not route or store messages. Kafka's consumers read the stored batches without
// conversion.
//
// Start with convert.go (both directions of AMQP) and reserved.go (the layout of the reserved
// header). envelope.go judges whether such a header matches its record, and copied.go
// marks those that Kafka producers have copied.
// table.go, build.go and equal.go handle AMQP's field tables, and properties.go its
// property lists. text.go turns field values into text, and mqtt.go converts MQTT's messages. The
// files amqp10_*.go convert those of AMQP 1.0, through the form of 0-9-1.
package message
