// Package links runs shovels, federation and MQTT bridges (docs/operate/links.md,
// docs/internals/links.md).
//
// A link forwards messages from a source to a target. It is defined by a runtime parameter and runs
// on the leader. Guarantees:
//
//   - A message is acknowledged at the source only after the target has stored it.
//   - If both ends are local, storing and acknowledging are one transaction, whose conditions fence
//     off a second runner.
//   - Local ends use the permissions of the link's creator, and only listed remotes are dialled.
//   - No commit, start or shutdown waits for a remote for longer than stopGrace.
//
// Keys (vhosts and components have a one-byte length prefix):
//
//	link/<vhost><component><name>     JSON, see state. Without it the parameter is inactive.
//	link-at/<vhost><component><name>  JSON, see progress
//
// Start with state.go and link.go, which define the links. runner.go starts and stops them, and
// attempt.go connects a source to a target.
//
// # Reasons and limits
//
//   - A link must not delete an upstream queue that another link still uses. That could happen if
//     both use the same queue name, and their different addresses lead to the same broker. To test
//     for this before deleting, the link declares an exchange through its own address, and checks
//     whether it appears at the other link's address.
//   - Two queues that federate from each other do not pass messages back and forth. A link consumes
//     from the upstream at priority -1, and fetches messages only for local consumers with priority
//     0 or higher. It thus never fetches for another link.
//   - Each link has its own memory allowance, so that one blocked target cannot starve the other
//     links. The broker divides 1/32 of its memory limit equally among the links, giving each at
//     least 64 KiB and at most 8 MiB. Storing a batch makes about three more copies of it.
//   - Near its src-delete-after count, a shovel delays its acknowledgements, so that a remote
//     source sends no surplus messages. It acknowledges anyway if either end stalls for about 2 s.
//   - An exchange federation link renews its bindings periodically, because it is not told when the
//     deletion of an exchange removes them.
//   - A federated queue's consumers can be on any node, so the leader asks the other nodes for
//     their credit directly, outside the replicated log, and allows for messages in flight. An
//     unresponsive node counts as having no credit, and one whose release lacks the request as
//     having a credit of 1.
//   - Exactly-once forwarding needs no extra state, because a bridge reuses its local session's
//     packet ids.
package links
