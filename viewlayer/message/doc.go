// Package message converts AMQP and MQTT messages to and from log records.
// docs/reference/mapping.md describes the conversion, and package mappingcases holds its test
// cases.
//
// Guarantees:
//
//   - A message published and consumed over AMQP keeps its exchange, its routing key and its
//     property list, byte for byte: field types, order, repeated names and nested tables.
//   - Clients of other protocols see the properties under their own protocol's names, as text or
//     JSON. With Converter.TextHeaders, every header that the broker adds is valid UTF-8.
//   - Every record can be delivered. A reserved header that does not match its record is treated as
//     an ordinary header.
//   - Publishing and delivering a message with typical headers does not allocate.
//
// It does not route or store messages. Kafka's consumers read the stored batches without
// conversion.
//
// Start with convert.go (both directions of AMQP) and reserved.go (the layout of the reserved
// header). envelope.go checks whether such a header matches its record, and copied.go marks those
// that Kafka producers have copied. table.go, build.go and equal.go handle AMQP's field tables, and
// properties.go handles its property lists. text.go turns field values into text, and mqtt.go
// converts MQTT's messages. The files amqp10_*.go convert AMQP 1.0 messages by way of the 0-9-1
// representation.
//
// # Reasons and limits
//
//   - The broker writes version 2 of the reserved headers. Wills and retained messages use version
//     1, because Kafka clients never see them.
//   - The CloudEvents headers for Kafka consumers must be stored in the record, because Fetch sends
//     stored batches unchanged. _amqp marks these extra headers, so that the broker can hide them
//     from AMQP consumers.
//   - With route.exchange, the producer's sequence number is checked before routing, so a retried
//     batch is acknowledged even if the exchange has since been deleted. A missing exchange is not
//     reported as UNKNOWN_TOPIC_OR_PARTITION, because clients would retry until their timeout.
//   - Before storage format revision 5, selector arguments on a binding had no effect, and an
//     upgrade must not activate them. Newer bindings with a selector are therefore stored with the
//     field conditional, and only their selectors are evaluated.
//   - If route.key selects bytes that are not valid UTF-8, the exchange routes by the raw bytes,
//     and consumers get a substituted key. The alternatives fail: Delivering the raw bytes would
//     break clients such as py-amqp, which need a text routing key. Rejecting the record would
//     break producers with numeric or Avro keys, even with a fanout exchange. Routing by the
//     substituted text would give many keys the same hash, and would send keys to different queues
//     than earlier releases did.
package message
