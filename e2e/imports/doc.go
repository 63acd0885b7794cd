// Package imports tests `polylog import`, which moves in from RabbitMQ, Apache Kafka, Mosquitto or
// another Polylog.
//
// Most tests run the command in their own process, so that they can be simulated (importRun). The
// imports that run side by side with their old broker are real processes (command):
// `import rabbitmq -follow -both`, `import kafka -follow -back` and `import reopen`.
//
// In `make test` a second Polylog or kfake stands for the old broker. `make soak PARTS=import` uses
// the real brokers, and adds scenes with kills and with real applications. It also runs package
// oracle, which compares drawn moves with one broker.
package imports
