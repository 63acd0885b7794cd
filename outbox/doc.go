// Package outbox implements the transactional outbox and inbox patterns. A service can update its
// database and publish a message atomically, and process each delivered message exactly once.
//
// [Outbox.Publish] stores a message in the caller's transaction, so the message exists if and only
// if that transaction commits. [Outbox.Relay] sends stored messages, in order per key, until the
// broker confirms them. After a crash the relay may send a duplicate, which has the same ID.
// [Inbox.Once] records that ID in the consumer's transaction, so the work takes effect once.
//
// This package imports only the standard library. It supports PostgreSQL, MySQL, MariaDB and SQLite
// through database/sql (see [SQL]). Integrations are in separate packages:
//
//   - outboxamqp and outboxkafka provide a [Sender] and a consumer for each protocol.
//   - outboxpgx supports pgx, and lets PostgreSQL wake the relay.
//   - outboxhttp lists pending, failed and abandoned messages, and resends them.
//
// Side effects outside the database, such as email or HTTP calls, can still happen twice. See
// docs/develop/outbox.md in the repository for all guarantees.
package outbox
