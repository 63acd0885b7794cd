// Package kafka tests `polylog import kafka -follow -back` and `polylog import reopen`.
//
// In `make test` a second Polylog stands for the old Kafka. `make soak PARTS=import` runs the same
// scenes with Apache Kafka, and adds those with kills, missing rights and expired producer ids.
package kafka
