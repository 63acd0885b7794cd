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
//
// # Reasons and limits
//
//   - A relay publishes the rows of an outbox table to the broker. Several relays can share a
//     table, on any of three databases, and must send each key's messages in order. Each relay
//     therefore leases a share of the message keys. Two common alternatives do not work: Tracking
//     the last row ID sent would skip rows that commit late, because IDs are allocated before
//     commit. Claiming rows with SKIP LOCKED would let two relays send the same key at once. SQLite
//     does not support it either.
//   - A relay sends only one message per key at a time. Otherwise the broker could refuse one
//     message and accept the next, which would reorder them. A refusal blocks the key, and the
//     relay marks its later rows as not ready.
//   - A message costs one insert, one update and one delete. PostgreSQL keeps old index entries
//     until a vacuum, so the table is configured to autovacuum after 50,000 changes.
package outbox
