// Package links runs shovels, federation and MQTT bridges (docs/links.md, docs/design/links.md).
//
// A link carries messages from a source to a target. A parameter defines it, and the leader runs
// it. It guarantees:
//
//   - The source is acknowledged only after the target has stored the message.
//   - With both ends in this broker that is one transaction, whose conditions stop a second runner.
//   - The local ends have the rights of the link's creator, and only listed remotes are dialled.
//   - No commit, start or shutdown waits for a remote for longer than stopGrace.
//
// Its keys, in which a vhost and a component have their length in one byte before them:
//
//	link/<vhost><component><name>     JSON, see state. Without it the parameter moves nothing.
//	link-at/<vhost><component><name>  JSON, see progress
//
// Start with state.go and link.go, which say what links there are. runner.go starts and stops them,
// and attempt.go joins a source to a target.
package links
