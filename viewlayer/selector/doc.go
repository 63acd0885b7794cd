// Package selector parses and evaluates conditions on the headers of a message. It has two
// dialects: the message selectors of JMS, and the SQL filters of AMQP 1.0 as RabbitMQ serves them.
//
// It promises:
//
//   - A selector sees a message as a receiver of AMQP 1.0 gets it, whichever protocol has sent it.
//     So it says the same when a message is routed and when it is read.
//   - The logic has SQL's three values. A missing property is unknown, and only true selects.
//   - Parse checks all limits. Evaluation cannot fail, and its time is linear in the headers' size.
//   - A Selector never changes, so any goroutine may use it. Usual messages cause no allocation.
//
// It does not look at bodies, and does not know where a selector applies.
//
// Start with parse.go, which has the grammar, and evaluate.go. message.go has what the names stand
// for, and terms.go lets an index pass over most selectors.
package selector
