// Package outbox lets a service write to its database and publish a message as one step, and
// handle a delivered message once.
//
// [Outbox.Publish] stores a message in the caller's own transaction, so the message exists exactly
// if that transaction commits. [Outbox.Relay] sends stored messages until the broker has confirmed
// them, in order for each key. A crash can make the relay send a message twice, always with the
// same id. [Inbox.Once] records that id in the transaction of the consumer's work, so the work
// takes effect once.
//
// This package imports only the standard library. It serves PostgreSQL, MySQL, MariaDB and SQLite
// through database/sql (see [SQL]). The rest is in packages of their own:
//
//   - outboxamqp and outboxkafka have a [Sender] and a consumer for each protocol.
//   - outboxpgx serves pgx, and lets PostgreSQL wake the relay.
//   - outboxhttp shows what waits, failed or was given up, and sends it again.
//
// Effects outside the database, such as a mail or an HTTP call, are not covered: they can happen
// twice. The page docs/outbox.md of the repository states all guarantees.
package outbox
