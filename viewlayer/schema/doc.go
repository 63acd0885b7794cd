// Package schema implements a schema registry per vhost, and validates records against their
// topic's schema. A subject has versions, each of which refers to a schema by ID.
//
// Guarantees:
//
//   - Each change is one transaction, conditional on the vhost's registry being unchanged. Any node
//     can therefore accept changes, and schema IDs are unique.
//   - A schema is kept while a version uses it, and a version is kept while a schema references it.
//   - Validation sees every change that this node has applied. A node catches up before it declares
//     a record invalid, and a change waits for all live nodes (catchup.go).
//
// The package does not check permissions. Package format implements the schema languages.
//
// Keys start with "schema/" and the vhost name with a one-byte length prefix. Numbers are four
// bytes long, and subjects are zero-terminated:
//
//	n                         a random stamp that each change renews, the bytes stored, the highest id
//	i/<id>                    the schema: its details as JSON, a line feed, and its text
//	g/<GUID>                  the id
//	h/<digest><id>            the digest that equal schemas share
//	x/<id>                    the digest of a permanently deleted schema
//	v/<subject><version>      the id, and whether the version is deleted
//	u/<id><subject><version>  a version that names the schema
//	r/<subject><version><id>  a schema that refers to the version
//	c/<subject>, m/<subject>  the settings and the mode; those of the registry have no subject
//
// The key "schema-floor" applies to all vhosts. After a restore, new IDs start above its value.
//
// Start with registry.go for reading, register.go for changes and check.go for records.
//
// # Reasons and limits
//
//   - A publish that is in flight during a registration may be validated against the previous
//     schema. Making the schema a condition of the transaction would prevent that, but every
//     registration would then fail the publishes in flight.
//   - The broker does not interpret an opaque schema, because a wrong guess, for example about
//     draft 3's required: true, could accept invalid payloads. Validation, compatibility checks and
//     format=serialized therefore always fail for it.
//   - Catching up with the replicated log for every message in a flood of invalid ones would be too
//     slow. After a successful catch-up, the node therefore skips further ones for 100 ms, for
//     messages in the same log transaction or with the same subject and schema ID. If a node does
//     not acknowledge a registry change, the change waits an extra 100 ms before it returns. By
//     then, that node has stopped relying on any earlier catch-up, and must catch up again before
//     rejecting a message. This does not require synchronized clocks.
//   - A time limit for validation would reject valid records whenever the machine stalled. Only
//     regular expressions that need backtracking have one.
//   - A Protobuf payload can grow greatly when it is displayed as JSON, because a single byte can
//     turn into a name from the schema. If the schema has names of over 64 bytes, the broker
//     therefore lowers the size limit for displaying payloads.
//   - Polylog stores a flawed schema's original text, and passes a corrected copy to the parser. It
//     corrects only what parsing requires, so the digest by which it looks up a stored schema never
//     changes.
//   - The registry API's IMPORT mode rejects opaque schemas, because its response cannot carry a
//     warning.
//   - Unlike Confluent's registry, Polylog does not consider a new field with an invalid default
//     backward compatible, because a consumer could not use that default.
//   - A restored volume snapshot looks like downtime. After more than 5 minutes of downtime, a node
//     therefore skips one schema id per second of it.
package schema
