// Package ledger drives a real broker through AMQP, Kafka, MQTT and its commands with random steps,
// and keeps account of numbered messages. It looks for losses where features meet, and knows only
// these rules:
//
//  1. A confirmed message reaches each reader that was there before it, unless an operation that
//     announces loss took it. The count that such an operation reports is the count that went.
//  2. No queue hands out a settled message again, whichever protocols read it.
//  3. No protocol sees a record of an open or aborted transaction.
//  4. A drained queue counts no message, and deleted queues leave no topic and no claim.
//
// When tests soak, half of the histories run on a broker that moves all records to a bucket. In
// every run, a quarter have direct queues and messages that are large enough for packs.
//
// A history that fails is shrunk, and printed as steps that a person can repeat.
//
// Start with account_test.go, which has the rules. A new operation is a row in history_test.go.
package ledger
