// Package access implements authorization for all protocols and the HTTP API.
//
// A front-end gets an Identity from Logins, opens a vhost with Table.Enter, and checks each
// operation with the resulting Principal. RabbitMQ permissions, Kafka ACLs and token scopes all map
// to one table of permissions on resources, so an operation denied in one protocol is denied in
// all.
//
// Guarantees:
//
//   - Operations are denied by default, and a deny rule overrides any allow rule.
//   - A decision reflects all changes made through this Table, and changes from other nodes once
//     Run has read them. A change waits until every responsive node has read it, and a node catches
//     up before it denies an operation.
//   - Removing an allow rule never grants more access.
//   - Each change is one durable transaction, and is logged with its author.
//   - If a row cannot be decoded, only users from the configuration file have access.
//
// Rows are stored as JSON under these keys. Every part except the last has a one-byte length
// prefix:
//
//	access/u/<user>                     User
//	access/v/<vhost>                    Vhost
//	access/p/<user><vhost>              Permission
//	access/t/<user><vhost><exchange>    TopicPermission
//	access/a/<SHA-256 of the row>       ACL, or WriteRight
//	access/m/<user><vhost>              the user's MQTTRules; those of Everyone are patterns
//	access/n/<user><vhost>              present while those patterns exclude the user
//	access/anonymous                    present once a grant has replaced anonymous's permissions
//	access/guest                        present once the log has replaced the built-in guest
//	access/version                      a change counter, on which each change is conditional
//
// Start with rights.go and principal.go. grants.go turns rows into decisions. external.go and
// delegation.go add the users of an LDAP directory or an HTTP service.
package access
