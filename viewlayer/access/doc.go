// Package access decides who may do what, for all protocols and for HTTP.
//
// A front-end gets an Identity from Logins, enters a vhost with Table.Enter, and asks the Principal
// before each operation. RabbitMQ's permissions, Kafka's ACLs and a token's scopes are views of one
// table: each becomes rights on resources, so what one protocol refuses, all refuse.
//
// It guarantees:
//
//   - A deny wins over every allow, and without an allow an operation is refused.
//   - A decision sees every change that was made through this Table, and the changes of other nodes
//     as soon as Run has read them. A change waits for that on every node that answers, and a node
//     catches up before it refuses.
//   - Taking an allow away never allows more.
//   - A change is one durable transaction, and is logged with the name of its author.
//   - A row that cannot be read closes the table to all but the users of the settings file.
//
// The rows are JSON values of these keys. Each part but the last has its length in one byte before
// it:
//
//	access/u/<user>                     User
//	access/v/<vhost>                    Vhost
//	access/p/<user><vhost>              Permission
//	access/t/<user><vhost><exchange>    TopicPermission
//	access/a/<SHA-256 of the row>       ACL, or WriteRight
//	access/m/<user><vhost>              the user's MQTTRules; those of Everyone are patterns
//	access/n/<user><vhost>              present while those patterns leave the user out
//	access/anonymous                    present once a grant has replaced the rights of anonymous
//	access/guest                        present once the log has replaced the built-in guest
//	access/version                      counts changes; each change has it as its condition
//
// Start with rights.go and principal.go. grants.go turns rows into decisions.
package access
