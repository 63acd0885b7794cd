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
package links
