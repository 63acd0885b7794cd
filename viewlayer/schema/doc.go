// Package schema is the schema registry of each vhost, and holds records to their topic's schema.
// A subject has versions, each of which names a schema by its id.
//
// It guarantees:
//
//   - Each change is one transaction, on the condition that the vhost's registry is unchanged. Any
//     node can therefore take it, and no two schemas get the same id.
//   - A schema stays for as long as a version names it, and a version for as long as a schema
//     refers to it.
//   - A check sees every change that this node has applied. It catches up with the other nodes
//     before it calls a record a misfit, and a change waits for the live nodes (catchup.go).
//
// The package checks no rights, and leaves the schema languages to package format.
//
// Its keys begin with "schema/", the length of the vhost's name in one byte, and that name. Numbers
// have four bytes, and a zero byte ends a subject:
//
//	n                         a random stamp that each change renews, the bytes stored, the highest id
//	i/<id>                    the schema: its details as JSON, a line feed, and its text
//	g/<GUID>                  the id
//	h/<digest><id>            the digest that equal schemas share
//	v/<subject><version>      the id, and whether the version is deleted
//	u/<id><subject><version>  a version that names the schema
//	r/<subject><version><id>  a schema that refers to the version
//	c/<subject>, m/<subject>  the settings and the mode; those of the registry have no subject
//
// One more key, "schema-floor", holds for all vhosts: new ids begin above it after a restore.
//
// Start with registry.go for reading, register.go for changes and check.go for records.
package schema
