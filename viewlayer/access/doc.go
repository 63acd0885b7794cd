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
//   - The first user, grant or login service ends anonymous access, unless the operator has allowed
//     it (anonymous.go).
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
//
// # Reasons and limits
//
//   - Passwords come from the API, Kafka's SCRAM requests and other brokers' files. The same user
//     name may belong to different people in these sources.
//   - A Mosquitto password import skips users that have a user tag in Polylog, because a device's
//     password must not grant access to the management API.
//   - Setting a SCRAM credential through Kafka removes any password that came from the API or a
//     file, and the credentials derived from that password. Replacing a leaked password therefore
//     fully revokes it. A credential for the other SCRAM mechanism is kept if it was also set
//     through Kafka.
//   - Deleting one SCRAM credential leaves the other mechanism's credential in place. Deleting the
//     user's last credential also removes the password. Otherwise the next login would recreate
//     both credentials from that password.
//   - Editing a user's password hash in an exported file also revokes the old password for SCRAM.
//     The export records which hash the SCRAM credentials belong to, and an import ignores them if
//     the hash has changed.
//   - After catching up before a denial, a node denies requests for half a second without catching
//     up again. A request for a thousand forbidden topics therefore waits only once. This shortcut
//     cannot miss a grant that has already returned success, because a grant waits at least 2
//     seconds for a lagging node.
//   - An ACL is stored under the same key with or without the flag "exact", which distinguishes
//     Alter from AlterConfigs, so the two variants cannot coexist. This also lets an older release,
//     which does not know the flag, delete a new ACL.
//   - A shared subscription pauses if no online member is authorized to read its next message. The
//     broker cannot skip the message, because an offline member may be authorized to read it. Nor
//     can it set such messages aside: each would need a stored key, and their number is unbounded.
//   - A topic that MQTT auto-creates is open to MQTT clients, as if it had mqtt.topic=true. The
//     broker does not actually store that setting, because any stored setting would prevent the
//     automatic removal of the topic once it is unused.
//   - A node catches up before it denies a request or a login, because the permission may just have
//     been added on another node.
package access
