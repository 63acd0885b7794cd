// Package imports tests the imports that run beside their old broker, with real processes:
// `import rabbitmq -follow -both`, `import kafka -follow -back` and `import reopen`.
//
// In `make test` a second Polylog stands for the old broker. `make soak PARTS=import` runs the same
// scenes with RabbitMQ and Apache Kafka, and adds those with kills and with real applications.
package imports
